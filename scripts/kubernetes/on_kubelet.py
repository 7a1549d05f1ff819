"""The cases of `scripts/containers/check.sh kubelet`, which runs this program on a real Kubernetes of one node."""

import json
import os
import re
import secrets
import subprocess
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

from store import USER, minio
from traffic import PARTITIONS, TOPIC, Settings, Traffic, read_all
from waiting import Failure, attempt, expect, run, until

TREE = Path(__file__).resolve().parents[2]
CHART = TREE / "deploy/helm/kagami"
NODE = "10.78.0.1"
KAFKA, STORE = f"{NODE}:19092", f"{NODE}:9900"
AT_KAFKA: Settings = {"bootstrap.servers": KAFKA}
# The chart's default, and the setting of the node's CoreDNS.
DNS_CACHE_S = 30
# The exit code with which `standby apply` asks for the commands that it has printed.
NEEDS_COMMANDS = 4
STANDBY_FILE = """name = "berlin"
[kubernetes]
namespace = "kafka"
image = "localhost/kagami:{tag}"
address = "berlin-external-{{id}}.kafka.svc.cluster.local:9094"
controllers = {controllers}
brokers = {brokers}
[source]
name = "paris"
admin = "kafka.properties"
allow = ["copy"]
[mirrors.dr]
source = "paris"
topics = ["orders"]
"""


def get(kind: str, *selection: str) -> Any:
    return json.loads(run("kubectl", "get", kind, *selection, "--output=json"))


def blocks_under(heading: str) -> list[str]:
    """The code blocks of a section of the manual's page."""
    section = (TREE / "docs/standby/containers.md").read_text().split(f"# {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"(?ms)^```\w+\n(.*?)^```$", section)


def shell(commands: str) -> str:
    return run("bash", "-ec", commands, seconds=900)


def expect_no_restart() -> None:
    for pod in get("pods")["items"]:
        for container in pod["status"].get("containerStatuses", []):
            expect(not container["restartCount"], f"{pod['metadata']['name']} has crashed: {container['lastState']}")


def start_kafka() -> subprocess.Popen[bytes]:
    configs = {
        "NODE_ID": "1",
        "PROCESS_ROLES": "broker,controller",
        "LISTENERS": f"PLAINTEXT://{KAFKA},CONTROLLER://127.0.0.1:19093",
        "CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "CONTROLLER_QUORUM_VOTERS": "1@127.0.0.1:19093",
        "OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
        "LOG_DIRS": "/var/lib/kafka",
    }
    variables = {"PATH": os.environ["PATH"], **{f"KAFKA_{key}": value for key, value in configs.items()}}
    command = [str(TREE / "scripts/containers/kafka.sh"), f"{os.environ['CHECK_KAFKA']}/jars"]
    with open("/var/log/kafka.log", "wb") as log:
        kafka = subprocess.Popen(command, env=variables, stdout=log, stderr=log)
    Path("kafka.properties").write_text(f"bootstrap.servers={KAFKA}\n")
    create = ["topic", "create", f"--bootstrap-server={KAFKA}", f"--topic={TOPIC}", f"--partitions={PARTITIONS}"]
    until("Kafka has the topic", lambda: attempt("kagami", *create).returncode == 0, 180)
    return kafka


def no_external_service_outlives_failed_upgrades() -> None:
    # No pod of this release is ever scheduled, so each wait fails.
    nowhere = {"nodeSelector": {"example.test/machine": "none"}}
    values = {
        "clusterId": run("kagami", "storage", "random-uuid").strip(),
        "image": {"repository": "localhost/kagami"},
        "controller": {"replicas": 1, **nowhere},
        "broker": nowhere,
        "jobs": {"shrinkCheck": False, **nowhere},
        "external": {"enabled": True, "allowPlaintext": True, "address": "rome-{id}.example.test:9094"},
    }
    Path("rome.json").write_text(json.dumps(values))

    def upgrade(brokers: int, *flags: str) -> list[str | Path]:
        size = f"--set=broker.replicas={brokers}"
        return ["helm", "upgrade", "--install", "rome", CHART, "--values=rome.json", size, *flags]

    def expect_external(*ids: int) -> None:
        found = sorted(re.findall(r"rome-external-(\d+)", run("kubectl", "get", "services", "--output=name")))
        expect(found == list(map(str, ids)), f"the external Services are {found}, and not {ids}")

    run("kubectl", "create", "service", "clusterip", "rome-external-9", "--tcp=9094")
    run(*upgrade(2))
    expect(attempt(*upgrade(3, "--wait", "--timeout=3s")).returncode, "pods without a machine have become ready")
    expect_external(1, 2, 3, 9)
    run(*upgrade(2))
    expect_external(1, 2, 9)
    expect(attempt(*upgrade(1, "--set=jobs.shrinkCheck=true", "--timeout=3s")).returncode, "the check has run")
    expect_external(1, 2, 9)
    run("helm", "uninstall", "rome")
    # The release has never owned this one.
    expect_external(9)
    run("kubectl", "delete", "service/rome-external-9", "job/rome-shrink-check")


def the_pages_backup_survives_a_lost_volume() -> None:
    manifest, install, lose_volume = blocks_under("Back up Kafka on Kubernetes")
    manifest = re.sub(r"registry\.example\.org/kagami:\S+", "localhost/kagami:new", manifest)
    # Only the test starts a check, so that no scheduled Job leaves a pod behind.
    Path("backup.yaml").write_text(manifest.replace("  schedule:", "  suspend: true\n  schedule:"))
    password, orders = secrets.token_hex(12), Traffic()
    variables = [f"AWS_ENDPOINT_URL=http://{STORE}", f"AWS_ACCESS_KEY_ID={USER}", f"AWS_SECRET_ACCESS_KEY={password}"]
    Path("store.env").write_text("\n".join(variables))

    def write() -> None:
        orders.write_to(AT_KAFKA)
        orders.stop()

    def await_point() -> str:
        def log() -> str:
            expect_no_restart()
            text = attempt("kubectl", "logs", "backup-0").stdout
            return text if "The backup has caught up" in text else ""

        text = until("the backup has a restore point", log, 240)
        run("kubectl", "wait", "--for=condition=Ready", "pod/backup-0")
        return text

    def check_passes() -> bool:
        name = f"check-{secrets.token_hex(3)}"
        run("kubectl", "create", "job", name, "--from=cronjob/backup-check")
        ending = until("the check has ended", lambda: {"failed", "succeeded"} & get("job", name)["status"].keys())
        print(run("kubectl", "logs", f"job/{name}"))
        run("kubectl", "delete", "job", name)
        return "succeeded" in ending

    with minio(STORE, "kafka-backup", password, Path.cwd()):
        write()
        shell(install)
        await_point()
        expect(check_passes(), "the check refuses a current backup")
        volume = get("pvc", "data-backup-0")["spec"]["volumeName"]

        shell(lose_volume)
        print(await_point())
        expect(get("pvc", "data-backup-0")["spec"]["volumeName"] != volume, "the pod still has its old volume")
        # A new pod on the same volume writes a point with the newest records.
        write()
        run("kubectl", "delete", "pod", "backup-0")
        print(await_point())
        expect(check_passes(), "the check refuses the continued backup")
        restore = ["restore", "--from=s3://kafka-backup/paris", f"--to={KAFKA}", f"--topic={TOPIC}", "--as=restored"]
        run("env", *variables, "kagami", *restore, "--directory=restore", "--yes")
        expect(set(read_all(AT_KAFKA, "restored")) == set(orders.acknowledged), "the restore has other records")

        run("kubectl", "delete", "statefulset/backup", "--cascade=foreground")
        for folder in Path("store/kafka-backup").iterdir():
            run("rm", "-r", folder)
        expect(not check_passes(), "the check accepts an empty bucket")


class Standby:
    """The release `berlin`, which `kagami standby` manages. Producers write to it and to its source throughout."""

    def __init__(self, kafka: subprocess.Popen[bytes]) -> None:
        self.kafka = kafka
        self.file = {"tag": "old", "controllers": 3, "brokers": 3}
        self.command = f"{os.environ['CHECK_OLD']}/kagami"
        self.chart = Path(os.environ["CHECK_WORK"]) / "released/deploy/helm/kagami"
        # The node has few cores, and no load balancers.
        self.values: dict[str, Any] = {
            "controller": {"resources": {"requests": {"cpu": "100m"}}},
            "broker": {"resources": {"requests": {"cpu": "100m", "memory": "128Mi"}}},
            "external": {"type": "ClusterIP"},
        }
        # The backup's case has written lower numbers to the mirrored topic.
        self.mirrored, self.local = Traffic(first_number=1_000_000), Traffic("local")

    def kagami(self, *arguments: str) -> str:
        return run(self.command, *arguments, "--cluster=berlin")

    def client(self, domain: str = "") -> Settings:
        return {
            "bootstrap.servers": f"berlin-bootstrap.kafka.svc{domain}:9092",
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": "berlin/ca.pem",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "kagami-admin",
            "sasl.password": Path("berlin/keys/admin.password").read_text().strip(),
        }

    def try_apply(self, *flags: str) -> subprocess.CompletedProcess[str]:
        Path("berlin.toml").write_text(STANDBY_FILE.format(**self.file))
        return attempt(self.command, "standby", "apply", "berlin.toml", "--yes", "--timeout=240", *flags)

    def follow(self, result: subprocess.CompletedProcess[str]) -> None:
        """Runs the commands that `apply` has printed."""
        commands = re.findall(r"(?m)^ +(kubectl .*)", result.stdout)
        expect(result.returncode == NEEDS_COMMANDS and commands, f"apply asks for no commands: {result}")
        Path("small.json").write_text(json.dumps(self.values))
        for command in commands:
            # The other cases have needed the namespace already.
            if "create namespace" not in command:
                shell(command.replace(" CHART ", f" {self.chart} -f small.json --timeout 10m "))

    def expect_applied(self) -> None:
        result = self.try_apply()
        expect(result.returncode == 0, f"apply ends with {result.returncode}:\n{result.stdout}{result.stderr}")

    def expect_no_loss(self) -> float:
        """Returns the seconds that the slowest write to berlin has taken since the last call."""
        for traffic, client in ((self.local, self.client()), (self.mirrored, AT_KAFKA)):
            try:
                traffic.await_progress()
            finally:
                # A failed write tells why there is no progress.
                traffic.expect_no_failure()
            traffic.expect_each_record_once(client)
        expect_no_restart()
        seconds, self.local.longest_wait_s = self.local.longest_wait_s, 0
        print(f"the slowest write took {seconds:.1f} s")
        return seconds

    def the_last_release_installs(self) -> None:
        self.mirrored.write_to(AT_KAFKA)
        self.follow(self.try_apply())
        self.expect_applied()
        self.kagami("topic", "create", "--topic=local", f"--partitions={PARTITIONS}")
        self.local.write_to(self.client())
        self.expect_no_loss()

    def an_upgrade_loses_no_write(self) -> None:
        self.file["tag"], self.command, self.chart = "new", "kagami", CHART
        self.values["broker"]["resources"]["limits"] = {"memory": "256Mi"}
        # The certificates of the last release may lack names.
        self.follow(self.try_apply("--renew"))
        images = {pod["spec"]["containers"][0]["image"] for pod in get("pods")["items"]}
        expect(images == {"localhost/kagami:new"}, f"the pods run {images}")
        self.kagami("quorum", "upgrade", "--yes")
        self.expect_applied()
        self.expect_no_loss()

    def growth_leaves_no_warning(self) -> None:
        self.file["brokers"] = 4
        self.follow(self.try_apply())
        self.kagami("broker", "balance", "--timeout=240")
        partitions = json.loads(self.kagami("topic", "describe", "--topic=local", "--json"))[0]["partitions"]
        expect(any(4 in partition["replicas"] for partition in partitions), "broker 4 has no replica")
        self.expect_no_loss()

        def is_refreshed(node_id: int) -> bool:
            file = "/etc/kagami/config/founding.properties"
            return "1,2,3,4" in run("kubectl", "exec", f"berlin-controller-{node_id}", "--", "cat", file)

        until("the kubelet has refreshed the files", lambda: all(map(is_refreshed, (101, 102, 103))), 180)
        status = attempt("kagami", "status", "--cluster=berlin", "--json").stdout
        expect(json.loads(status) and "node_files_not_loaded" not in status, f"the status warns: {status}")
        self.expect_applied()

    def writes_go_on_when_two_pods_are_deleted(self) -> None:
        pods = ["pod/berlin-broker-1", "pod/berlin-broker-2"]
        run("kubectl", "delete", *pods)
        for condition in ("create", "condition=Ready"):
            for pod in pods:
                run("kubectl", "wait", f"--for={condition}", "--timeout=5m", pod)
        expect(self.expect_no_loss() < DNS_CACHE_S / 2, "a write has waited for the DNS cache")

    def certificates_have_the_full_names(self) -> None:
        self.local.expect_each_record_once(self.client(".cluster.local"))

    def apply_succeeds_only_when_new_controllers_vote(self) -> None:
        self.file["controllers"] = 5
        self.follow(self.try_apply())
        for node_id in (104, 105):
            run("kubectl", "wait", "--for=create", f"pod/berlin-controller-{node_id}")
            run("kubectl", "wait", "--for=jsonpath={.status.phase}=Running", f"pod/berlin-controller-{node_id}")
        result = self.try_apply()
        admissions = re.findall(r"(?m)^ +(kagami quorum add .*)", result.stdout)
        expect(result.returncode == NEEDS_COMMANDS and len(admissions) == 2, f"apply misses no vote: {result}")
        shell("\n".join(admissions))
        for role in ("controller", "broker"):
            shell(f"kubectl rollout status statefulset/berlin-{role} --timeout=10m")
        self.expect_applied()
        nodes = json.loads(self.kagami("quorum", "describe", "--json"))["nodes"]
        expect(sum(node["role"] != "observer" for node in nodes) == 5, f"the quorum has the nodes {nodes}")
        self.expect_no_loss()

    def the_http_api_fails_over(self) -> None:
        ports = {port["name"]: port["port"] for port in get("service", "berlin-controller")["spec"]["ports"]}
        expect(ports.get("api") == 9095, f"the controllers' Service has the ports {ports}")

        def copied() -> bool:
            rows = json.loads(self.kagami("mirror", "describe", "--json"))
            return sum(row["destination_offset"] for row in rows if row["topic"] == TOPIC) >= written

        # An asynchronous mirror may lose the newest records, so the application pauses until berlin has them.
        self.mirrored.stop()
        written = read_all(AT_KAFKA).total()
        until("berlin has all records", copied)
        self.kafka.kill()

        request = blocks_under("The HTTP API")[0]
        operation = json.loads(shell(request))
        expect("id" in operation, f"the API answers {operation}")
        # Another controller reports on the operation, under its full name.
        poll = re.sub(r"-d '.*'", "", request).replace("-101", "-102").replace(".svc:", ".svc.cluster.local:")
        poll = poll.replace("mirrors/dr/operations", f"operations/{operation['id']}")
        until("the failover has ended", lambda: json.loads(shell(poll))["state"] != "running")
        expect(json.loads(shell(poll))["state"] == "done", f"the failover has failed: {shell(poll)}")
        self.mirrored.write_to(self.client())
        for traffic in (self.mirrored, self.local):
            traffic.stop()
            traffic.expect_no_failure()
            traffic.expect_each_record_once(self.client())
            print(f"{traffic.topic} has each of {len(traffic.acknowledged)} acknowledged records once")
        expect_no_restart()


def print_pods() -> None:
    print(attempt("kubectl", "get", "pods", "--output=wide").stdout)
    for pod in attempt("kubectl", "get", "pods", "--output=name").stdout.split():
        log = attempt("kubectl", "logs", pod, "--all-containers", "--tail=8").stdout
        print(f"-- {pod}", *(line[:300] for line in log.splitlines()), sep="\n")


def passes(case: Callable[[], None]) -> bool:
    begin, result = time.monotonic(), "ok"
    try:
        case()
    except (Failure, LookupError, OSError, ValueError):
        result = "FAILED"
        print_pods()
        traceback.print_exc(file=sys.stdout)
    print(f"{result:6} {time.monotonic() - begin:5.0f} s  {case.__name__.replace('_', ' ')}")
    return result == "ok"


def main() -> None:
    folder = Path(os.environ["CHECK_WORK"]) / "operator"
    (folder / "clusters").mkdir(parents=True)
    os.chdir(folder)
    os.environ["KAGAMI_CLUSTERS"] = str(folder / "clusters")
    run("kubectl", "create", "namespace", "kafka")
    run("kubectl", "config", "set-context", "--current", "--namespace=kafka")
    berlin = Standby(start_kafka())
    results = [passes(no_external_service_outlives_failed_upgrades), passes(the_pages_backup_survives_a_lost_volume)]
    # Each of these steps builds on the one before it.
    is_intact = True
    for step in (
        berlin.the_last_release_installs,
        berlin.an_upgrade_loses_no_write,
        berlin.certificates_have_the_full_names,
        berlin.growth_leaves_no_warning,
        berlin.writes_go_on_when_two_pods_are_deleted,
        berlin.apply_succeeds_only_when_new_controllers_vote,
        berlin.the_http_api_fails_over,
    ):
        if is_intact:
            is_intact = passes(step)
        else:
            print(f"not run         {step.__name__.replace('_', ' ')}")
    # The producers and the pods still run. They end with the process namespace.
    os._exit(0 if all(results) and is_intact else 1)


if __name__ == "__main__" and sys.argv[1:] != ["--only-imports"]:
    main()
