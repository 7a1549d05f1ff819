"""Runs the chosen cases and reports them. check.sh starts this program in its namespaces."""

import argparse
import os
import shutil
import sys
import time
import traceback
from pathlib import Path

import control_plane
import network
import node_server
from cases import CASES
from node import Node
from release import Release
from traffic import Traffic
from waiting import Failure, attempt, expect, run, runner_errors, until

LOG_LINES = 15


def case_names(text: str) -> list[str]:
    numbered = {str(number): name for number, name in enumerate(CASES, 1)}
    names = {numbered.get(word, word) for word in text.split(",")}
    if wrong := names - CASES.keys():
        known = ", ".join(f"{number} {name}" for number, name in numbered.items())
        raise argparse.ArgumentTypeError(f"there is no case '{min(wrong)}'. The cases are: {known}")
    return [name for name in CASES if name in names]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="check.sh")
    parser.add_argument("programs", metavar="BIN_DIR", type=Path)
    parser.add_argument("--cases", type=case_names, default=list(CASES))
    parser.add_argument("--chart", type=Path, default=Path(__file__).resolve().parents[2] / "deploy/helm/kagami")
    parser.add_argument("--logs", type=Path)
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("--only-arguments", action="store_true", help=argparse.SUPPRESS)
    mode.add_argument("--work", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    for program in ("kagami", "kagami-broker", "kagami-controller"):
        if not (arguments.programs / program).is_file():
            parser.error(f"{arguments.programs / program} is missing. Build it, or name the folder of the programs.")
    return arguments


class Site:
    """The release that the cases share. After a failed case, the next case gets a new one."""

    def __init__(self, node: Node, chart: Path) -> None:
        self.node = node
        self.chart = chart
        self.paris: Release | None = None
        self.traffic = Traffic()

    def run_case(self, name: str) -> None:
        if self.paris is None:
            self.paris = Release("paris", self.node, self.chart)
            self.paris.install()
            self.paris.create_topic()
            self.paris.admit_application()
            self.traffic.write_to(self.paris.client())
        CASES[name](self.paris, self.traffic)
        self.paris.await_health()
        self.traffic.await_progress()
        self.traffic.expect_no_failure()
        self.traffic.expect_each_record_once(self.paris.client())
        # Kubernetes would hide a crash behind a restart. Only an init container may fail, with a wrong cluster id.
        crashed = [pod.name for pod in self.node.history if any(container.starts > 1 for container in pod.main)]
        expect(not crashed, f"these pods were restarted: {', '.join(crashed)}")

    def clear(self) -> None:
        self.traffic.stop()
        for release in ("paris", "berlin", "rome"):
            run("helm", "uninstall", release, "--ignore-not-found", "--no-hooks")
        kinds = "statefulsets,deployments,replicasets,jobs,pods,pvc,secrets"
        run("kubectl", "delete", kinds, "--all", "--force", "--grace-period=0", "--wait=false")

        def empty() -> bool:
            return not self.node.pods.items and not self.node.claims.items

        until("the namespace is empty", lambda: empty() and all(pod.ended for pod in self.node.history))
        self.node.dns.cache_seconds = 0
        self.node.held.clear()
        self.node.cut_off.clear()
        self.node.history = []
        self.paris, self.traffic = None, Traffic()

    def print_pods(self) -> None:
        if not runner_errors:
            print(attempt("kubectl", "get", "pods", "--output=wide").stdout)
        newest = {pod.name: pod for pod in self.node.history}
        for pod in self.node.history:
            if pod is newest[pod.name] or pod.restarts:
                print(f"-- {pod.name} at {pod.address}: {pod.phase}, {pod.restarts} restarts")
                print(*(line[:300] for line in pod.log().splitlines()[-LOG_LINES:]), sep="\n")


def keep_logs(work: Path, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for log in work.glob("control-plane/*.log"):
        shutil.copy(log, folder)
    for log in work.glob("pods/*/*/log"):
        shutil.copy(log, folder / f"{log.parents[1].name}.{log.parent.name}.log")


def run_cases(work: Path, chart: Path, names: list[str]) -> bool:
    (work / "clusters").mkdir()
    os.environ["KAGAMI_CLUSTERS"] = str(work / "clusters")
    network.make_bridge()
    node = Node(control_plane.start(work / "control-plane"), work)
    node_server.start(node, work / "control-plane/certs")
    site = Site(node, chart)
    results: dict[str, str] = {}
    for name in names:
        print(f"== {name} ({time.strftime('%T')})")
        begin, result = time.monotonic(), "ok"
        try:
            site.run_case(name)
        except Exception:  # noqa: BLE001 (the later cases still run)
            result = "FAILED"
            site.print_pods()
            traceback.print_exc(file=sys.stdout)
        results[name] = f"{result:6} {time.monotonic() - begin:5.0f} s  {name}"
        print(results[name])
        if runner_errors:
            break
        if result != "ok" and name != names[-1]:
            site.clear()
    print("\n== summary", *(results.get(name, f"not run         {name}") for name in names), *runner_errors, sep="\n")
    return not runner_errors and all(result.startswith("ok") for result in results.values())


def main() -> None:
    arguments = parse_arguments()
    if arguments.only_arguments:
        return
    passed = False
    try:
        passed = run_cases(arguments.work, arguments.chart, arguments.cases)
    except Failure as failure:
        print(f"FAILED: {failure}")
    finally:
        if arguments.logs:
            keep_logs(arguments.work, arguments.logs)
    # The producer and the pods still run. They end with the process namespace.
    os._exit(0 if passed else 1)


if __name__ == "__main__":
    main()
