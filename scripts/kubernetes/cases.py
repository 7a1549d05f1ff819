"""The cases. Each begins and ends with a healthy release `paris`, to which a producer writes."""

import hashlib
import json
import re
import socket
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from api import CORE, NAMESPACE
from confluent_kafka import KafkaError, Producer
from release import CONTROLLERS, STRANGER, WAIT, Release, create_secret
from store import bucket_for
from traffic import QUIET, TOPIC, Traffic, read_all
from volumes import claim_folder
from waiting import Failure, attempt, expect, run, stays, until

MANUAL = Path(__file__).resolve().parents[2] / "deploy/helm/kagami/README.md"
# Longer than a stop takes that does not wait, and longer than an election.
OBSERVATION_S = 20
DNS_CACHE_S = 30


def volume_of(release: Release, node_id: int) -> Path:
    return claim_folder(release.node.work, release.node.claims.items[f"data-{release.pod_name(node_id)}"])


def fingerprint(folder: Path) -> dict[Path, str]:
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else "" for path in folder.rglob("*")}


def install(paris: Release, traffic: Traffic) -> None:
    status = ["kagami", "status", "--wait", "--command-config", "/etc/kagami/clusters/paris.properties"]
    for controller in CONTROLLERS:
        paris.inside(1, *status, "--bootstrap-controller", f"{paris.host(controller)}:9093")
    metadata = Producer({**paris.client(STRANGER), **QUIET}).list_topics(TOPIC, timeout=30)
    error = metadata.topics[TOPIC].error
    expect(error and error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED, f"a user without an ACL gets {error}")

    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    paris.node.api.call("POST", f"{CORE}/persistentvolumeclaims", {"metadata": {"name": "backups"}, "spec": claim})
    paris.values |= {"backup": {"enabled": True, "claim": "backups"}, "console": {"enabled": True}}
    paris.upgrade()
    run("kubectl", "create", "job", "backup", "--from=cronjob/paris-backup")
    run("kubectl", "wait", "job/backup", "--for=condition=Complete", "--timeout=60s")
    backup = claim_folder(paris.node.work, paris.node.claims.items["backups"]) / "paris.snapshot"
    expect(backup.exists(), "the backup Job has written no file")
    run("kubectl", "delete", "job", "backup")
    until("the console names its address", lambda: "http://" in run("kubectl", "logs", "deployment/paris-console"))


def reinstall(paris: Release, traffic: Traffic) -> None:
    expect(run(*paris.helm("template")) == run(*paris.helm("template", "--is-upgrade")), "two renderings differ")
    begin = time.monotonic()
    run("helm", "uninstall", paris.name, *WAIT)
    until("all pods have ended", lambda: not paris.node.pods.items)
    seconds = time.monotonic() - begin
    expect(seconds < 60, f"the uninstall took {seconds:.0f} s")
    paris.install()
    # No broker was there for a while.
    traffic.await_progress()
    traffic.failures.clear()


def rollout(paris: Release, traffic: Traffic) -> None:
    before = {paris.pod(node).address for node in paris.nodes}
    paris.change_all_pods()
    paris.upgrade()
    kept = [node for node in paris.nodes if paris.pod(node).address in before]
    expect(not kept, f"the rollout has left the nodes {kept} at their addresses")


def upgrade_while_down(paris: Release, traffic: Traffic) -> None:
    down = [1, 101]
    paris.take_down(down)
    others = [paris.pod(node) for node in paris.nodes if node not in down]
    highest = [paris.pod(3), paris.pod(103)]
    paris.change_all_pods()
    run(*paris.helm("upgrade"))
    until("Kubernetes asks broker 3 and controller 103 to stop", lambda: all(pod.signalled for pod in highest))
    stays("all other nodes run", lambda: all(pod.running for pod in others), OBSERVATION_S)
    traffic.await_progress()
    # This needs a majority of the controllers.
    paris.kagami("quota", "set", "--user", STRANGER, "--config", "producer_byte_rate=1000000")
    paris.bring_up(down)
    paris.await_health()


def replace_volume(paris: Release, node_id: int, peers: list[int]) -> None:
    """Starts a node on a new volume. It cannot reach its peers until this function returns, so it cannot catch up."""
    until("an eviction is allowed while all nodes are ready", lambda: paris.may_evict(peers[0]))
    paris.take_down([node_id], lose_volumes=True)
    paris.node.cut_off[paris.pod_name(node_id)] = [paris.pod(peer).address for peer in peers]
    (pod,) = paris.bring_up([node_id])
    until(f"{pod.name} runs", lambda: pod.running)
    until("an eviction is refused", lambda: not paris.may_evict(peers[0]))
    stays(
        f"only {pod.name} is unready, and an eviction is refused",
        lambda: [node for node in paris.nodes if not paris.is_ready(node)] == [node_id]
        and not any(map(paris.may_evict, peers)),
        10,
    )
    if pod.network:
        pod.network.reconnect()


def broker_volume(paris: Release, traffic: Traffic) -> None:
    replace_volume(paris, 1, [2, 3])

    def ready() -> bool:
        expect(all(paris.is_ready(node) for node in paris.nodes if node != 1), "another pod has become unready")
        return paris.is_ready(1)

    until("broker 1 is ready", ready)
    behind = [each for each in paris.partitions() if 1 in each["replicas"] and 1 not in each["isr"]]
    expect(not behind, f"broker 1 is ready, but outside the ISRs of {len(behind)} partitions")


def controller_volume(paris: Release, traffic: Traffic) -> None:
    lost = paris.voters()[101]
    replace_volume(paris, 101, [102, 103])

    def votes() -> bool:
        was_ready = paris.is_ready(101)
        replaced = paris.voters().get(101, lost) != lost
        expect(replaced or not was_ready, "controller 101 is ready without a vote")
        return replaced

    until("controller 101 votes with its new directory", votes, 30)


def follow_manual(heading: str, release: Release) -> None:
    """Runs the first commands under the heading."""
    block = re.search(rf"(?ms)^### {heading}$.*?^```sh$(.*?)^```$", MANUAL.read_text())
    if not block:
        raise Failure(f"{MANUAL} has no commands under the heading '{heading}'")
    (release.folder / f"{release.name}.yaml").write_text(json.dumps(release.values))
    script = block[1].replace("berlin", release.name).replace(".kafka.svc", f".{NAMESPACE}.svc")
    script = script.replace("deploy/helm/kagami", str(release.chart.resolve()))
    run("env", f"--chdir={release.folder}", "bash", "-euxc", script)


def lost_quorum(paris: Release, traffic: Traffic) -> None:
    brokers = [paris.pod(broker) for broker in paris.brokers]
    paris.take_down(CONTROLLERS, lose_volumes=True, kill=True)
    empty = paris.bring_up(CONTROLLERS)
    until("each controller names the runbook", lambda: all("runbook quorum-lost" in pod.log() for pod in empty))
    stays(
        "the brokers run, and no controller is ready",
        lambda: all(pod.running for pod in brokers) and not any(map(paris.is_ready, CONTROLLERS)),
        10,
    )
    traffic.await_progress()
    traffic.expect_each_record_once(paris.client(external=True))

    follow_manual("Restore the controllers", paris)
    expect(sorted(paris.voters()) == CONTROLLERS, "not all controllers vote after the restore")


def destroy(release: Release) -> None:
    run("helm", "uninstall", release.name, *WAIT)
    run("kubectl", "delete", "pvc", *(f"data-{release.pod_name(node)}" for node in release.nodes))


def rebuild(paris: Release, traffic: Traffic) -> None:
    """Another release loses its one broker and all controllers, and comes back with three brokers."""
    rome, orders = Release("rome", paris.node, paris.chart), Traffic()
    often = dict.fromkeys(("log.remote.upload.deadline.ms", "remote.log.restore.interval.ms"), 2000)
    rome.values["broker"] = {"replicas": 1, "config": {**often, "remote.log.restore.window.ms": 3_600_000}}

    def saved() -> bool:
        points = json.loads(rome.kagami("remote", "points", "--topic", TOPIC, "--json"))["points"]
        return any((point.get("topic") or {}).get("offsets") == len(orders.acknowledged) for point in points)

    with bucket_for(rome):
        rome.install()
        rome.create_topic()
        rome.admit_application()
        orders.write_to(rome.client())
        orders.stop()
        until("a restore point has all records", saved)
        destroy(rome)

        rome.values["broker"]["replicas"] = 3
        follow_manual("Rebuild from the bucket", rome)
        rome.await_health()
        expect(sorted(rome.voters()) == CONTROLLERS, "not all controllers vote after the rebuild")
        expect(all(len(each["replicas"]) == 3 for each in rome.partitions()), "a partition lacks replicas")
        orders.write_to(rome.client())
        orders.stop()
        orders.expect_no_failure()
        orders.expect_each_record_once(rome.client())
        destroy(rome)


def changed_cluster_id(paris: Release, traffic: Traffic) -> None:
    right, wrong = paris.values["clusterId"], run("kagami", "storage", "random-uuid").strip()
    # A rollout begins with these nodes, and goes no further if they do not become ready.
    first = [3, 103]
    old = [paris.pod(node) for node in first]
    others = [paris.pod(node) for node in paris.nodes if node not in first]
    paris.node.held.update(pod.name for pod in old)
    paris.values["clusterId"] = wrong
    run(*paris.helm("upgrade"))
    until("the rollout has stopped its first pods", lambda: all(pod.ended and pod.removed for pod in old))
    before = [fingerprint(volume_of(paris, node)) for node in first]
    new = paris.bring_up(first)
    until("the init containers have ended", lambda: all(pod.init[0].first_exit_code is not None for pod in new))
    for pod in new:
        log = run("kubectl", "logs", pod.name, "--container=format")
        expect(pod.init[0].first_exit_code, f"{pod.name} has accepted the wrong id")
        expect(right in log and wrong in log, f"{pod.name} did not name both ids")
    expect(before == [fingerprint(volume_of(paris, node)) for node in first], "a volume has changed")
    expect(not any(pod.deleted for pod in others), "the rollout went on to other pods")
    paris.values["clusterId"] = right
    paris.upgrade()


def grow_and_shrink(paris: Release, traffic: Traffic) -> None:
    def replicas() -> list[int]:
        partitions = paris.partitions()
        return [sum(broker in each["replicas"] for each in partitions) for broker in (1, 2, 3, 4)]

    paris.values["broker"]["replicas"] = 4
    paris.upgrade()
    fourth = paris.pod(4)
    paris.inside(1, "kagami", "broker", "balance")
    counts = replicas()
    expect(min(counts) * 2 > max(counts), f"after the balance, the brokers have {counts} replicas")

    paris.values["broker"]["replicas"] = 3
    expect(attempt(*paris.helm("upgrade", *WAIT)).returncode, "the upgrade has removed a broker with replicas")
    reason = run("kubectl", "logs", "job/paris-shrink-check")
    expect("broker 4" in reason.lower(), f"the refusal does not name broker 4: {reason}")
    expect(not fourth.deleted, "the refused upgrade has stopped broker 4")

    paris.inside(1, "kagami", "broker", "drain", "--node-id", "4")
    expect(replicas()[3] == 0, "broker 4 has replicas after the drain")
    run(*paris.helm("upgrade", *WAIT))
    until("broker 4 has ended", lambda: fourth.ended)
    paris.inside(1, "kagami", "quorum", "unregister-broker", "--node-id", "4")


def two_sites(paris: Release, traffic: Traffic) -> None:
    berlin = Release("berlin", paris.node, paris.chart)
    source = berlin.folder / "paris.properties"
    source.write_text(paris.cluster_file(Path("/etc/kagami/clusters/ca.pem")))
    create_secret("berlin-sources", [source, paris.folder / "ca.pem"])
    mirror = f'[dr]\nsource = "paris"\ntopics = ["{TOPIC}"]\n'
    berlin.values["mirrors"] = {"sourcesSecret": "berlin-sources", "file": mirror}
    berlin.install()
    berlin.admit_application()
    berlin.kagami("status", "--wait", "--copying", "dr")

    def copied() -> bool:
        rows = json.loads(berlin.kagami("mirror", "describe", "--json"))
        return sum(row["destination_offset"] for row in rows if row["topic"] == TOPIC) >= written

    # An asynchronous mirror may lose the newest records, so the application pauses until berlin has them.
    traffic.stop()
    written = read_all(paris.client()).total()
    until("berlin has all records", copied)
    berlin.kagami("mirror", "failover", "--all", "--yes")
    traffic.write_to(berlin.client(external=True))
    # The upgrade applies the file of mirrors again, which must leave berlin writable.
    run(*berlin.helm("upgrade", *WAIT))
    traffic.await_progress()
    traffic.expect_each_record_once(berlin.client(external=True))

    paris.kagami("mirror", "failback", "--from", "berlin", "--yes")
    paris.kagami("status", "--wait", "--copying", "from-berlin")
    traffic.expect_no_failure()
    paris.kagami("mirror", "switchover", "--from", "berlin", "--yes")
    traffic.write_to(paris.client(external=True))
    # berlin has refused the writes since the switchover.
    traffic.failures.clear()
    berlin.kagami("status", "--wait", "--copying", "dr")


def dns_cache(paris: Release, traffic: Traffic) -> None:
    """This case comes last, because it leaves pods that are slow to become ready."""
    paris.node.dns.cache_seconds = DNS_CACHE_S
    del paris.values["dnsCacheSeconds"]
    traffic.longest_wait_s = 0
    rollout(paris, traffic)

    evicted = [paris.pod(node) for node in (1, 101)]
    for node in (1, 101):
        until(f"node {node} is evicted", partial(paris.evict, node))
    until("the evicted pods have ended", lambda: all(pod.ended and pod.removed for pod in evicted))
    following = [paris.pod(node) for node in (2, 102)]
    for node in (1, 101):
        until(f"node {node + 1} is evicted", partial(paris.evict, node + 1))
        is_known = socket.gethostbyname(paris.host(node)) == paris.pod(node).address
        expect(is_known, f"node {node + 1} was evicted before the new address of node {node} was known")
    until("the next pods have ended", lambda: all(pod.ended and pod.removed for pod in following))
    paris.await_health()
    traffic.await_progress()
    print(f"the slowest write took {traffic.longest_wait_s:.1f} s")
    expect(traffic.longest_wait_s < DNS_CACHE_S / 2, "a write has waited for the DNS cache")
    paris.node.dns.cache_seconds = 0


CASES: dict[str, Callable[[Release, Traffic], None]] = {
    case.__name__.replace("_", "-"): case
    for case in (
        install,
        reinstall,
        rollout,
        upgrade_while_down,
        broker_volume,
        controller_volume,
        lost_quorum,
        rebuild,
        changed_cluster_id,
        grow_and_shrink,
        two_sites,
        dns_cache,
    )
}
