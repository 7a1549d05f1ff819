"""One Helm release of the chart, with TLS, SCRAM and ACLs, and what an operator does with it."""

import json
import os
import secrets
import tempfile
from pathlib import Path
from typing import Any

from api import CORE, NAMESPACE, Object
from network import EXTERNAL_DOMAIN, is_ready
from node import Node
from pod import Pod
from traffic import PARTITIONS, TOPIC, Settings
from waiting import expect, run, until

CONTROLLERS = [101, 102, 103]
# The operator is a super user. Only the application gets an ACL.
OPERATOR, APPLICATION, STRANGER = "operator", "application", "stranger"
WAIT = ("--wait", "--timeout=5m")


def role_of(node_id: int) -> str:
    return "controller" if node_id > 100 else "broker"


def create_secret(name: str, files: list[Path]) -> None:
    run("kubectl", "create", "secret", "generic", name, *(f"--from-file={file}" for file in files))


class Release:
    def __init__(self, name: str, node: Node, chart: Path) -> None:
        """Makes the keys and Secrets. It installs nothing yet."""
        self.name = name
        self.node = node
        self.chart = chart
        self.folder = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=node.work))
        self.passwords = {user: secrets.token_hex(12) for user in (OPERATOR, APPLICATION, STRANGER)}
        self.values: dict[str, Any] = {
            "clusterId": run("kagami", "storage", "random-uuid").strip(),
            "image": {"repository": "registry.example.test/kagami"},
            "dnsCacheSeconds": 0,
            "controller": {"replicas": len(CONTROLLERS)},
            "broker": {"replicas": 3},
            "external": {"enabled": True, "address": f"{self.external_host('{id}')}:9094"},
            "tls": {"enabled": True},
            "auth": {"usersSecret": f"{name}-users", "acls": True, "superUsers": [f"User:{OPERATOR}"]},
            "masterKeys": {"secret": f"{name}-master-keys"},
        }
        self.make_secrets()
        clusters = Path(os.environ["KAGAMI_CLUSTERS"])
        (clusters / f"{name}.properties").write_text(self.cluster_file(self.folder / "ca.pem"))

    @property
    def brokers(self) -> list[int]:
        return list(range(1, self.values["broker"]["replicas"] + 1))

    @property
    def nodes(self) -> list[int]:
        return CONTROLLERS + self.brokers

    def pod_name(self, node_id: int) -> str:
        return f"{self.name}-{role_of(node_id)}-{node_id}"

    def host(self, node_id: int) -> str:
        return f"{self.pod_name(node_id)}.{self.name}-{role_of(node_id)}.{NAMESPACE}.svc"

    def external_host(self, node_id: int | str) -> str:
        return f"{self.name}-external-{node_id}.{EXTERNAL_DOMAIN}"

    @property
    def bootstrap_host(self) -> str:
        return f"{self.name}-bootstrap.{NAMESPACE}.svc"

    @property
    def external_servers(self) -> str:
        return ",".join(f"{self.external_host(broker)}:9094" for broker in self.brokers)

    def make_secrets(self) -> None:
        keys = self.folder
        run("kagami", "certificate", "ca", "--dir", keys)
        run("kagami", "certificate", "client", "admin", "--dir", keys)
        # One more for the case that adds a broker.
        for node_id in [*self.nodes, len(self.brokers) + 1]:
            hosts = [self.host(node_id)]
            if role_of(node_id) == "broker":
                hosts += [self.bootstrap_host, self.external_host(node_id)]
            identity = [f"{role_of(node_id)}-{node_id}", "--cluster-id", self.values["clusterId"]]
            run("kagami", "certificate", "node", *identity, "--dir", keys, "--host", ",".join(hosts))
        for holder in ("controller", "broker", "admin"):
            create_secret(f"{self.name}-{holder}-tls", [keys / "ca.pem", *keys.glob(f"{holder}*.pem")])
        run("kagami", "master-key", "new", "--file", keys / "master.keys")
        create_secret(f"{self.name}-master-keys", [keys / "master.keys"])
        users = [f"SCRAM-SHA-512=[name={user},password={password}]\n" for user, password in self.passwords.items()]
        (keys / "users").write_text("".join(users))
        create_secret(f"{self.name}-users", [keys / "users"])

    def cluster_file(self, truststore: Path) -> str:
        """How the operator and the other site reach this release: through its external addresses."""
        return (
            f"bootstrap.servers={self.external_servers}\n"
            f"security.protocol=SASL_SSL\nssl.truststore.location={truststore}\nsasl.mechanism=SCRAM-SHA-512\n"
            "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "
            f'username="{OPERATOR}" password="{self.passwords[OPERATOR]}";\n'
        )

    def client(self, user: str = APPLICATION, external: bool = False) -> Settings:
        return {
            "bootstrap.servers": self.external_servers if external else f"{self.bootstrap_host}:9092",
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.folder / "ca.pem"),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": self.passwords[user],
        }

    def helm(self, verb: str, *flags: str) -> list[str]:
        """A command line with the current values."""
        values = self.folder / "values.json"
        values.write_text(json.dumps(self.values))
        return ["helm", verb, self.name, str(self.chart), f"--values={values}", *flags]

    def install(self) -> None:
        # Helm's own checks pass misspelt fields, and do not judge the pods' security.
        strict = ("--dry-run=server", "--validate=strict", "--warnings-as-errors")
        run("kubectl", "apply", *strict, "--filename=-", stdin=run(*self.helm("template")))
        run(*self.helm("install", *WAIT))
        self.await_health()

    def upgrade(self) -> None:
        run(*self.helm("upgrade", *WAIT))
        self.await_health()

    def change_all_pods(self) -> None:
        for role in ("controller", "broker"):
            self.values[role]["podAnnotations"] = {"example.test/rollout": secrets.token_hex(4)}

    def kagami(self, *arguments: str) -> str:
        """Runs the command outside Kubernetes."""
        return run("kagami", *arguments, "--cluster", self.name)

    def inside(self, node_id: int, *command: str) -> str:
        return run("kubectl", "exec", self.pod_name(node_id), f"--container={role_of(node_id)}", "--", *command)

    def admit_application(self) -> None:
        for resource, operations in (("--topic", "read,write"), ("--group", "read")):
            self.kagami("acl", "add", "--principal", f"User:{APPLICATION}", resource, TOPIC, "--operation", operations)

    def create_topic(self) -> None:
        self.kagami("topic", "create", "--topic", TOPIC, "--partitions", str(PARTITIONS))

    def partitions(self) -> list[Object]:
        topics = json.loads(self.kagami("topic", "describe", "--json"))
        return [partition for topic in topics for partition in topic["partitions"]]

    def voters(self) -> dict[int, str]:
        """The directory id of each controller that votes."""
        nodes = json.loads(self.kagami("quorum", "describe", "--json"))["nodes"]
        return {node["node"]: node["directory_id"] for node in nodes if node["role"] != "observer"}

    def pod(self, node_id: int) -> Pod:
        name = self.pod_name(node_id)
        return until(f"{name} is started", lambda: self.node.pod(name))

    def is_ready(self, node_id: int) -> bool:
        item = self.node.pods.items.get(self.pod_name(node_id))
        return item is not None and is_ready(item)

    def await_health(self) -> None:
        def rolled_out(role: str) -> bool:
            found = self.node.api.call("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{self.name}-{role}")
            counts = {found["status"].get(count) for count in ("replicas", "readyReplicas", "updatedReplicas")}
            current = found["status"].get("observedGeneration") == found["metadata"]["generation"]
            return current and counts == {found["spec"]["replicas"]}

        until(
            f"all pods of {self.name} are ready and up to date",
            lambda: all(map(self.is_ready, self.nodes)) and rolled_out("controller") and rolled_out("broker"),
            300,
        )
        self.kagami("status", "--wait", "--timeout=120")

    def take_down(self, node_ids: list[int], lose_volumes: bool = False, kill: bool = False) -> None:
        """Deletes pods. Their successors stay pending until `bring_up`."""
        pods = [self.pod(node_id) for node_id in node_ids]
        names = [pod.name for pod in pods]
        self.node.held.update(names)
        if lose_volumes:
            run("kubectl", "delete", "pvc", "--wait=false", *(f"data-{name}" for name in names))
        run("kubectl", "delete", "pod", "--wait=false", *(["--force", "--grace-period=0"] if kill else []), *names)
        until(f"{', '.join(names)} ended", lambda: all(pod.ended and pod.removed for pod in pods))

    def bring_up(self, node_ids: list[int]) -> list[Pod]:
        self.node.held.difference_update(map(self.pod_name, node_ids))
        return [self.pod(node_id) for node_id in node_ids]

    def may_evict(self, node_id: int) -> bool:
        return self.evict(node_id, "?dryRun=All")

    def evict(self, node_id: int, query: str = "") -> bool:
        """Asks as `kubectl drain` does."""
        name = self.pod_name(node_id)
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        status = self.node.api.status_of("POST", f"{CORE}/pods/{name}/eviction{query}", eviction)
        expect(status in (201, 429), f"the eviction of {name} has the unexpected status {status}")
        return status == 201
