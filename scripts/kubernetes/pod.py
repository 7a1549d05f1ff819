"""The life of one pod, as a kubelet would lead it: init containers, probes, restarts, and the stop."""

import signal
import time
from pathlib import Path

import pod_fields
import volumes
from api import CORE, Api, Object
from container import Container
from network import PodNetwork
from waiting import expect

NODE_NAME = "imaginary"
# A kubelet begins with the same delay, and then doubles it.
RESTART_DELAY_S = 10
TICK_S = 0.1


class Pod:
    def __init__(self, api: Api, work: Path, item: Object) -> None:
        self.api = api
        self.work = work
        # The node keeps these two fields up to date.
        self.item = item
        self.removed = False
        self.name: str = item["metadata"]["name"]
        self.uid: str = item["metadata"]["uid"]
        self.folder = work / "pods" / f"{self.name}.{self.uid[:8]}"
        self.init = [Container(spec, self.folder / spec["name"]) for spec in item["spec"].get("initContainers", [])]
        self.main = [Container(spec, self.folder / spec["name"]) for spec in item["spec"]["containers"]]
        self.network: PodNetwork | None = None
        self.phase = "Pending"
        self.reported: Object = {}
        self.signalled = False
        self.ended = False

    @property
    def deleted(self) -> bool:
        return self.removed or "deletionTimestamp" in self.item["metadata"]

    @property
    def running(self) -> bool:
        return all(container.running for container in self.main)

    @property
    def restarts(self) -> int:
        return sum(max(container.starts - 1, 0) for container in self.init + self.main)

    @property
    def address(self) -> str:
        return self.network.address if self.network else ""

    def log(self) -> str:
        return "".join(container.log.read_text(errors="replace") for container in self.init + self.main)

    def live(self, cut_off_from: list[str]) -> None:
        """Returns when the processes of the pod have ended for good."""
        try:
            self.set_up(cut_off_from)
            succeeded = all(self.supervise([container], False) for container in self.init)
            if succeeded:
                self.phase = "Running"
                succeeded = self.supervise(self.main, self.item["spec"]["restartPolicy"] == "Always")
            if self.deleted:
                self.stop()
                succeeded = all(container.exit_code == 0 for container in self.main)
            self.phase = "Succeeded" if succeeded else "Failed"
            self.report()
        finally:
            self.kill()
            if self.network:
                self.network.close()
            self.ended = True

    def set_up(self, cut_off_from: list[str]) -> None:
        spec = self.item["spec"]
        unknown = pod_fields.unknown(spec)
        expect(not unknown, f"the runner does not know {', '.join(unknown)}; see scripts/kubernetes/pod_fields.py")
        binding = {"metadata": {"name": self.name, "uid": self.uid}, "target": {"kind": "Node", "name": NODE_NAME}}
        self.api.change("POST", f"{CORE}/pods/{self.name}/binding", binding)
        self.network = PodNetwork(spec.get("hostname", self.name))
        self.network.cut_off(cut_off_from)
        self.report()
        fs_group = spec.get("securityContext", {}).get("fsGroup")
        folders = {
            volume["name"]: volumes.prepare(self.api, self.work, self.folder / f"{volume['name']}.d", volume, fs_group)
            for volume in spec.get("volumes", [])
        }
        for container in self.init + self.main:
            container.prepare(self.api, self.work, self.item, self.network, folders)

    def supervise(self, containers: list[Container], endless: bool) -> bool:
        """Runs containers until they are done or the pod is deleted. Returns whether all have succeeded."""
        retry = self.item["spec"]["restartPolicy"] != "Never"
        start_at = {container: 0.0 for container in containers}
        while not self.deleted:
            for container in containers:
                if container.running:
                    if not container.probe():
                        with container.log.open("a") as log:
                            log.write("runner: a probe has failed, so the container is killed\n")
                        container.signal(signal.SIGKILL)
                elif container in start_at and time.monotonic() >= start_at[container]:
                    del start_at[container]
                    container.ready = False
                    container.start()
            codes = {container: container.exit_code for container in containers}
            for container, code in codes.items():
                if container.first_exit_code is None:
                    container.first_exit_code = code
                if code is not None and (endless or (retry and code != 0)):
                    start_at.setdefault(container, time.monotonic() + RESTART_DELAY_S)
            if not start_at and None not in codes.values():
                return not any(codes.values())
            self.report()
            time.sleep(TICK_S)
        return False

    def stop(self) -> None:
        containers = self.init + self.main
        for container in containers:
            container.signal(signal.SIGTERM)
        self.signalled = True
        begin = time.monotonic()
        while any(container.running for container in containers):
            if self.removed or time.monotonic() - begin > self.item["metadata"]["deletionGracePeriodSeconds"]:
                self.kill()
            # Only readiness still counts while a pod stops.
            for container in containers:
                if container.running:
                    container.probe()
            self.report()
            time.sleep(TICK_S)

    def kill(self) -> None:
        for container in self.init + self.main:
            container.signal(signal.SIGKILL)
            if container.process:
                container.process.wait()

    def report(self) -> None:
        statuses = [container.status() for container in self.main]
        ready = all(status["ready"] for status in statuses)
        facts = {"PodScheduled": True, "Initialized": self.phase != "Pending", "ContainersReady": ready, "Ready": ready}
        status: Object = {
            "phase": self.phase,
            "podIP": self.address,
            "podIPs": [{"ip": self.address}],
            "conditions": [{"type": kind, "status": str(holds)} for kind, holds in facts.items()],
            "initContainerStatuses": [container.status() for container in self.init],
            "containerStatuses": statuses,
        }
        if status != self.reported:
            self.reported = status
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            conditions = [{**condition, "lastTransitionTime": now} for condition in status["conditions"]]
            self.api.set_status("pods", self.item, {**status, "conditions": conditions})

    def remove_object(self) -> None:
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
        self.api.change("DELETE", f"{CORE}/pods/{self.name}", options)
