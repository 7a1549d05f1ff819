"""One container of a pod: its command, its environment, its process and its probes."""

import contextlib
import http.client
import os
import re
import socket
import subprocess
import time
from pathlib import Path

from api import Api, Object
from network import PodNetwork, port_number
from volumes import secret_values
from waiting import expect

# As in the Containerfile.
IMAGE_USER = 9092
IMAGE_ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/var/lib/kagami"}


def expand(text: str, environment: dict[str, str]) -> str:
    """Replaces $(NAME) as Kubernetes does: $$ is $, and an unknown name stays."""
    return re.sub(r"\$\$|\$\(([^)]+)\)", lambda found: environment.get(found[1], found[0]) if found[1] else "$", text)


def field(pod: Object, path: str, address: str) -> str:
    if entry := re.fullmatch(r"metadata\.(labels|annotations)\['(.+)'\]", path):
        return pod["metadata"].get(entry[1], {}).get(entry[2], "")
    known = {f"metadata.{key}": pod["metadata"][key] for key in ("name", "namespace", "uid")}
    known["status.podIP"] = address
    expect(path in known, f"the runner does not know the field path {path}")
    return known[path]


def environment_of(api: Api, pod: Object, container: Object, address: str) -> dict[str, str]:
    environment: dict[str, str] = {}
    for variable in container.get("env", []):
        source = variable.get("valueFrom", {})
        if "fieldRef" in source:
            value = field(pod, source["fieldRef"]["fieldPath"], address)
        elif "secretKeyRef" in source:
            value = secret_values(api, source["secretKeyRef"]["name"])[source["secretKeyRef"]["key"]].decode()
        else:
            value = expand(variable.get("value", ""), environment)
        environment[variable["name"]] = value
    return environment


class Probe:
    def __init__(self, spec: Object, container: Object, address: str) -> None:
        self.spec = spec
        self.address = address
        self.port = port_number((spec.get("httpGet") or spec["tcpSocket"])["port"], [container]) or 0
        expect(self.port, f"a probe of {container['name']} names a port that the container lacks")
        self.due = time.monotonic() + spec.get("initialDelaySeconds", 0)
        self.failures = 0
        # None until the probe has succeeded, or has failed often enough.
        self.passing: bool | None = None

    def answers(self) -> bool:
        seconds = self.spec["timeoutSeconds"]
        try:
            if "tcpSocket" in self.spec:
                socket.create_connection((self.address, self.port), seconds).close()
                return True
            with contextlib.closing(http.client.HTTPConnection(self.address, self.port, seconds)) as connection:
                connection.request("GET", self.spec["httpGet"]["path"])
                return 200 <= connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False

    def poll(self) -> bool | None:
        if time.monotonic() >= self.due:
            self.due = time.monotonic() + self.spec["periodSeconds"]
            self.failures = 0 if self.answers() else self.failures + 1
            if self.failures == 0 or self.failures >= self.spec["failureThreshold"]:
                self.passing = self.failures == 0
        return self.passing


class Container:
    def __init__(self, spec: Object, folder: Path) -> None:
        self.spec = spec
        self.name: str = spec["name"]
        self.folder = folder
        self.log = folder / "log"
        self.process: subprocess.Popen[bytes] | None = None
        self.starts = 0
        # Unlike `exit_code`, this outlasts a restart.
        self.first_exit_code: int | None = None
        self.probes: dict[str, Probe] = {}
        self.ready = False
        self.as_user: list[str] = []
        self.launch: list[str] = []
        self.address = ""
        (folder / "root").mkdir(parents=True)
        self.log.touch()

    def prepare(
        self, api: Api, work: Path, pod: Object, network: PodNetwork, volumes: dict[str, tuple[Path, bool]]
    ) -> None:
        expect("command" in self.spec or "args" in self.spec, f"the container {self.name} has no command")
        self.address = network.address
        own = environment_of(api, pod, self.spec, network.address)
        identity = {**pod["spec"].get("securityContext", {}), **self.spec.get("securityContext", {})}
        user, group = identity.get("runAsUser", IMAGE_USER), identity.get("runAsGroup", IMAGE_USER)
        self.as_user = [
            *("setpriv", f"--reuid={user}", f"--regid={group}", f"--groups={identity.get('fsGroup', group)}"),
            *("--no-new-privs", "--bounding-set=-all", "--inh-caps=-all", "env", "-i"),
            *(f"{name}={value}" for name, value in {**IMAGE_ENVIRONMENT, **own}.items()),
        ]
        mounts: list[str] = []
        for mount in sorted(self.spec.get("volumeMounts", []), key=lambda mount: mount["mountPath"]):
            source, writable = volumes[mount["name"]]
            mode = "rw" if writable and not mount.get("readOnly") else "ro"
            mounts += [str(source / mount.get("subPath", "")), mount["mountPath"], mode]
        self.launch = [
            *network.enter,
            *("unshare", "--mount", "--pid", "--fork", str(Path(__file__).with_name("container.sh"))),
            *(str(work), str(self.folder), *mounts, "--", *self.as_user),
            *(expand(word, own) for word in self.spec.get("command", []) + self.spec.get("args", [])),
        ]

    def start(self) -> None:
        (self.folder / "pid").unlink(missing_ok=True)
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.launch, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.starts += 1
        kinds = [kind for kind in ("startupProbe", "livenessProbe", "readinessProbe") if kind in self.spec]
        self.probes = {kind: Probe(self.spec[kind], self.spec, self.address) for kind in kinds}
        while self.running and self.pid() is None:
            time.sleep(0.02)

    def pid(self) -> int | None:
        file = self.folder / "pid"
        text = file.read_text() if file.exists() else ""
        return int(text) if text else None

    @property
    def exit_code(self) -> int | None:
        code = self.process.poll() if self.process else None
        return 128 - code if code is not None and code < 0 else code

    @property
    def running(self) -> bool:
        return self.process is not None and self.exit_code is None

    def signal(self, number: int) -> None:
        if self.running and (pid := self.pid()):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def probe(self) -> bool:
        """Runs the probes that are due. Returns False if a kubelet would now restart the container."""
        if "startupProbe" in self.probes:
            started = self.probes["startupProbe"].poll()
            if not started:
                return started is None
            del self.probes["startupProbe"]
        self.ready = "readinessProbe" not in self.probes or self.probes["readinessProbe"].poll() is True
        return "livenessProbe" not in self.probes or self.probes["livenessProbe"].poll() is not False

    def inside(self, command: list[str]) -> list[str]:
        """The command line that runs another program in this container."""
        namespaces = ("--mount", "--pid", "--net", "--uts", "--root", "--wd")
        return ["nsenter", "--target", str(self.pid()), *namespaces, *self.as_user, *command]

    def status(self) -> Object:
        state: Object = {"waiting": {"reason": "PodInitializing"}}
        if self.process:
            code = self.exit_code
            state = {"running": {}} if code is None else {"terminated": {"exitCode": code}}
        return {
            "name": self.name,
            "image": self.spec["image"],
            "imageID": "",
            "ready": self.running and self.ready,
            "restartCount": max(self.starts - 1, 0),
            "state": state,
        }
