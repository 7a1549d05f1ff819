"""The pods' network: a bridge in the test's private network namespace, and a hosts file in the place of DNS."""

import ipaddress
import itertools
import subprocess
import time
from collections import deque
from collections.abc import Iterable
from pathlib import Path

from api import NAMESPACE, Object
from waiting import expect, run

# This range is reserved for tests.
PODS = ipaddress.ip_network("198.18.0.0/16")
NODE_ADDRESS = str(PODS[1])
# A Service of the type LoadBalancer has the external name SERVICE.example.test.
EXTERNAL_DOMAIN = "example.test"

numbers = itertools.count(2)


def make_bridge() -> None:
    # Without a fixed hardware address, a bridge changes its own whenever pods come and go.
    steps = f"""link set lo up
        link add name pods address 02:00:00:00:00:01 type bridge
        address add {NODE_ADDRESS}/{PODS.prefixlen} dev pods
        link set pods up
        """
    run("ip", "-batch", "-", stdin=steps)


class PodNetwork:
    """The network and host-name namespaces of one pod. No address is used twice."""

    def __init__(self, hostname: str) -> None:
        number = next(numbers)
        self.address = str(PODS[number])
        command = ["unshare", "--net", "--uts", "sh", "-c", 'hostname "$1" && echo && exec cat', "-", hostname]
        self.holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        expect(self.holder.stdout and self.holder.stdout.readline(), f"cannot make the namespaces of {hostname}")
        self.enter = ["nsenter", "--target", str(self.holder.pid), "--net", "--uts"]
        outside = f"link add name pod{number} up master pods type veth peer name eth0 netns {self.holder.pid}\n"
        run("ip", "-batch", "-", stdin=outside)
        self.ip(["link set lo up", f"address add {self.address}/{PODS.prefixlen} dev eth0", "link set eth0 up"])

    def ip(self, steps: Iterable[str]) -> None:
        run(*self.enter, "ip", "-batch", "-", stdin="".join(f"{step}\n" for step in steps))

    def cut_off(self, addresses: Iterable[str]) -> None:
        self.ip(f"route add unreachable {address}" for address in addresses)

    def reconnect(self) -> None:
        self.ip(["route flush type unreachable"])

    def close(self) -> None:
        self.holder.communicate()


def port_number(port: int | str, containers: list[Object]) -> int | None:
    if isinstance(port, int):
        return port
    ports = [entry for container in containers for entry in container.get("ports", [])]
    return next((entry["containerPort"] for entry in ports if entry.get("name") == port), None)


def is_ready(pod: Object) -> bool:
    conditions = pod["status"].get("conditions", [])
    ready = any(entry["type"] == "Ready" and entry["status"] == "True" for entry in conditions)
    return ready and "deletionTimestamp" not in pod["metadata"]


def names_of(pod: Object, service: Object) -> list[str]:
    """The names under which a Service publishes a pod. Nothing routes: each name leads straight to the pod."""
    name, spec = service["metadata"]["name"], service["spec"]
    selected = "selector" in spec and spec["selector"].items() <= pod["metadata"].get("labels", {}).items()
    if not selected or not (is_ready(pod) or spec.get("publishNotReadyAddresses")):
        return []
    for port in spec.get("ports", []):
        expect(
            port_number(port["targetPort"], pod["spec"]["containers"]) == port["port"],
            f"the runner cannot translate port {port['port']} of the Service {name} to {port['targetPort']}",
        )
    stems = [name]
    if spec["clusterIP"] == "None" and pod["spec"].get("subdomain") == name:
        stems.append(f"{pod['spec']['hostname']}.{name}")
    endings = (f".{NAMESPACE}.svc.cluster.local", f".{NAMESPACE}.svc", f".{NAMESPACE}", "")
    external = [f"{name}.{EXTERNAL_DOMAIN}"] if spec["type"] == "LoadBalancer" else []
    return [stem + ending for stem in stems for ending in endings] + external


class Dns:
    """The hosts file. It shows each change `cache_seconds` late, which is the worst that a cache can do."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.cache_seconds = 0
        self.changes: deque[tuple[float, str]] = deque()

    def note(self, pods: Iterable[Object], services: list[Object]) -> None:
        lines = ["127.0.0.1 localhost\n"]
        for pod in pods:
            if pod["status"].get("podIP") and pod["status"]["phase"] in ("Pending", "Running"):
                names = [pod["metadata"]["name"], *(name for service in services for name in names_of(pod, service))]
                lines += [f"{pod['status']['podIP']} {name}\n" for name in dict.fromkeys(names)]
        self.changes.append((time.monotonic(), "".join(lines)))

    def publish(self) -> None:
        while self.changes and self.changes[0][0] + self.cache_seconds <= time.monotonic():
            draft = self.file.with_suffix(".new")
            draft.write_text(self.changes.popleft()[1])
            draft.replace(self.file)
