"""The imaginary node. It stands in for the scheduler, the kubelet, the storage driver, DNS and the load balancers."""

import threading
import traceback
from collections.abc import Callable
from pathlib import Path

import network
from api import Api, Watch
from pod import Pod
from waiting import Failure, runner_errors


def in_background(what: str, job: Callable[..., None], *arguments: object) -> None:
    def guarded() -> None:
        try:
            job(*arguments)
        except Failure as failure:
            runner_errors.append(f"{what}: {failure}")
        except Exception:  # noqa: BLE001 (a thread must not end in silence)
            runner_errors.append(f"{what}: {traceback.format_exc()}")

    threading.Thread(target=guarded, daemon=True).start()


class Node:
    def __init__(self, api: Api, work: Path) -> None:
        self.api = api
        self.work = work
        self.dns = network.Dns(work / "dns/hosts")
        # New pods with these names stay pending, as if their machine were down.
        self.held: set[str] = set()
        # New pods with these names cannot reach the listed addresses.
        self.cut_off: dict[str, list[str]] = {}
        # Each pod that was ever started, oldest first.
        self.history: list[Pod] = []
        self.changed = threading.Event()
        self.pods = Watch(api, "pods", self.changed)
        self.services = Watch(api, "services", self.changed)
        self.claims = Watch(api, "persistentvolumeclaims", self.changed)
        in_background("the node", self.serve)

    def pod(self, name: str) -> Pod | None:
        """The started pod that has this name at the API server now."""
        item = self.pods.items.get(name)
        return next((pod for pod in self.history if item and pod.uid == item["metadata"]["uid"]), None)

    def serve(self) -> None:
        while True:
            changed = self.changed.wait(0.2)
            self.changed.clear()
            self.follow_pods()
            if changed:
                services = list(self.services.items.values())
                self.dns.note(self.pods.items.values(), services)
                self.provide()
            self.dns.publish()

    def follow_pods(self) -> None:
        items = {item["metadata"]["uid"]: item for item in self.pods.items.values()}
        for pod in self.history:
            item = items.pop(pod.uid, None)
            if item is None:
                pod.removed = True
                continue
            pod.item = item
            if pod.ended and item["metadata"].get("deletionGracePeriodSeconds"):
                pod.remove_object()
        for item in items.values():
            name = item["metadata"]["name"]
            claims = [volume.get("persistentVolumeClaim") for volume in item["spec"].get("volumes", [])]
            found = [self.claims.items.get(claim["claimName"]) for claim in claims if claim]
            schedulable = all(claim and "deletionTimestamp" not in claim["metadata"] for claim in found)
            predecessor = any(pod.name == name and not pod.ended for pod in self.history)
            wanted = name not in self.held and "deletionTimestamp" not in item["metadata"]
            if wanted and schedulable and not predecessor:
                pod = Pod(self.api, self.work, item)
                self.history.append(pod)
                in_background(f"pod {name}", pod.live, self.cut_off.pop(name, []))

    def provide(self) -> None:
        for claim in self.claims.items.values():
            if claim["status"]["phase"] == "Pending":
                self.api.set_status("persistentvolumeclaims", claim, {"phase": "Bound"})
        for name, service in self.services.items.items():
            if service["spec"]["type"] == "LoadBalancer" and not service["status"]["loadBalancer"]:
                ingress = [{"hostname": f"{name}.{network.EXTERNAL_DOMAIN}"}]
                self.api.set_status("services", service, {"loadBalancer": {"ingress": ingress}})
