"""Commands, waits and expectations. Each of them ends the running case with a Failure."""

import shlex
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

# Errors of the runner's threads. They end every wait, so that a case does not report a misleading time-out.
runner_errors: list[str] = []


class Failure(Exception):
    pass


def expect(condition: object, complaint: str) -> None:
    if not condition:
        raise Failure(complaint)


def attempt(*command: str | Path, stdin: str = "", seconds: float = 330) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail."""
    words = [str(word) for word in command]
    pipe = subprocess.PIPE
    with subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=pipe, text=True, errors="replace") as process:
        deadline = time.monotonic() + seconds
        unsent: str | None = stdin
        while True:
            try:
                output, errors = process.communicate(unsent, timeout=1)
                return subprocess.CompletedProcess(words, process.returncode, output, errors)
            except subprocess.TimeoutExpired:
                unsent = None
                if runner_errors or time.monotonic() > deadline:
                    process.kill()
                    reasons = runner_errors or [f"no end after {seconds} s: {shlex.join(words)}"]
                    raise Failure("\n".join(reasons)) from None


def run(*command: str | Path, stdin: str = "", seconds: float = 330) -> str:
    result = attempt(*command, stdin=stdin, seconds=seconds)
    expect(
        result.returncode == 0,
        f"exit code {result.returncode}: {shlex.join(result.args)}\n{result.stdout}{result.stderr}",
    )
    return result.stdout


def until(what: str, condition: Callable[[], T | None], seconds: float = 120) -> T:
    deadline = time.monotonic() + seconds
    while True:
        expect(not runner_errors, "\n".join(runner_errors))
        if result := condition():
            return result
        expect(time.monotonic() < deadline, f"waited {seconds:.0f} s in vain until {what}")
        time.sleep(0.2)


def stays(what: str, condition: Callable[[], object], seconds: float) -> None:
    """Shows that something does not happen. A slow machine cannot make this fail."""
    deadline = time.monotonic() + seconds

    def lasted() -> bool:
        expect(condition(), f"it is no longer true that {what}")
        return time.monotonic() > deadline

    until(what, lasted, seconds + 60)
