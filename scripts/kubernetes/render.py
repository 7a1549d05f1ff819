#!/usr/bin/env python3
"""render.py [PROGRAMS]: renders the chart with each file in values/, and tries the result without Kubernetes.

The first and the last pod of each StatefulSet run their init container, and their daemon with --check.
PROGRAMS is the folder of the built programs (default: $KAGAMI_BIN, or target/debug).
"""
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
TREE = HERE.parent.parent
CHART = TREE / "deploy/helm/kagami"
VALUES = HERE / "values"

# Each of these settings, beside defaults.yaml, and a part of the message that refuses it.
REFUSED = [
    ("clusterId=", "kagami storage random-uuid"),
    ("clusterId=berlin", "kagami storage random-uuid"),
    ("image.repository=r/k:0.4.0", "image.tag"),
    ("image.repository=r/k@sha256:00", "image.tag"),
    ("broker.storage.size=500GB", "500Gi"),
    ("controller.storage.size=5", "500Gi"),
    ("mirrors.file=garbage", "must be TOML"),
    ("mirrors.file=[dr]", "must be TOML"),
    ("mirrors.file=# nothing", "must be TOML"),
    (r"broker.config.min\.insync\.replicas=4", "more than the replicas"),
    (r"broker.replicas=5,controller.config.min\.insync\.replicas=4", "more than the replicas"),
    ("external.enabled=true,external.address=b-{id}:9094", "external.allowPlaintext"),
    ("image.repository=", "repository"),
    ("image.repository=null", "repository"),
    ("clusterId=null", "clusterId"),
    ("enabled=false", "parent chart"),
    ("broker.extraEnv[0].value=x", "name"),
    ("brokers.replicas=3", "brokers"),
    ("broker.replica=3", "replica"),
    ("controller.replicas=4", "replicas"),
    ("broker.replicas=101", "replicas"),
    ("auth.acls=true", "auth needs tls.enabled"),
    ("external.enabled=true,external.address=berlin:9094", "must contain {id}"),
    ("tls.enabled=true,external.enabled=true,external.address=berlin:9094{id}", "does not exist"),
    ("tls.enabled=true,external.enabled=true,external.type=NodePort,external.address=b-{id}:31000", "its own port"),
    ("auth.clientCaSecret=ca", "auth needs tls.enabled"),
    ("auth.saslSecret=sasl", "without auth.usersSecret"),
    ("tls.enabled=true,auth.clientCaSecret=ca,external.enabled=true,external.address=b-{id}:9097", "the same port"),
    ("console.tlsSecret=console", "together"),
    ("console.signIn=true", "console.clusters"),
    ("backup.enabled=true", "backup.claim"),
    (r"broker.config.node\.id=7", "Remove the key"),
    (r"broker.config.ssl\.key\.password=x", "configSecret"),
    (r"broker.config.remote\.log\.store\.secret\.access\.key=x", "configSecret"),
    ("tiering.newTopics=true", "without tiering.url"),
    ("tiering.rebuild=true", "without tiering.url"),
    ("tiering.url=bucket,tiering.credentialsSecret=store", "url"),
    ("tiering.url=s3://b", "either"),
    ("tiering.url=s3://b,tiering.credentialsSecret=store,tiering.kmsKeyId=history", "Set tiering.encryption"),
    ("tiering.url=s3://b,tiering.credentialsSecret=store,tiering.machineIdentity=true", "either"),
    ("tiering.url=s3://b,tiering.credentialsSecret=store,tiering.endpoint=https://user:secret@store", "endpoint"),
    ("tiering.url=s3://b,tiering.credentialsSecret=store,tiering.endpoint=http://store,tiering.caSecret=ca", "no TLS"),
    ("witness.credentialsSecret=witness", "without witness.url"),
    ("witness.url=b,witness.endpoint=http://127.0.0.1:1,witness.credentialsSecret=witness", "url"),
    ("witness.url=s3://b,witness.endpoint=http://127.0.0.1:1", "either witness.credentialsSecret"),
]


def require(condition, problem):
    if not condition:
        sys.exit(f"render.py: {problem}")


def attempt(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def run(*command):
    result = attempt(*command)
    require(result.returncode == 0, f"{' '.join(map(str, command))} failed:\n{result.stdout}{result.stderr}")
    return result


def render(values, *options):
    return run("helm", "template", "berlin", CHART, "--values", values, *options).stdout


def parse(manifests):
    """Returns the objects by kind and name. Helm turns the YAML into JSON, because Python's library cannot."""
    with tempfile.TemporaryDirectory() as folder:
        chart = Path(folder)
        (chart / "templates").mkdir()
        (chart / "Chart.yaml").write_text("{apiVersion: v2, name: json, version: 1.0.0}")
        (chart / "manifests").write_text("\n" + manifests)
        (chart / "templates/all.yaml").write_text(
            '{{ range .Files.Get "manifests" | splitList "\\n---\\n" }}\n---\n{{ fromYaml . | toJson }}{{ end }}'
        )
        lines = run("helm", "template", chart).stdout.splitlines()
    objects = [json.loads(line) for line in lines if line.startswith('{"')]
    return {(found["kind"], found["metadata"]["name"]): found for found in objects}


class Secrets:
    """The Secrets that the files in values/ name."""

    def __init__(self, folder, cluster_id):
        self.folder = folder
        self.cluster_id = cluster_id
        run("kagami", "certificate", "ca", "--dir", folder)
        run("kagami", "master-key", "new", "--file", folder / "master.keys")

    def keystore(self, node):
        file = self.folder / f"{node}.pem"
        if not file.exists():
            host = f"berlin-{node}.berlin-{node.split('-')[0]}.default.svc"
            run("kagami", "certificate", "node", node, "--dir", self.folder, "--cluster-id", self.cluster_id,
                "--host", host)
        return file.read_text()

    def files(self, name, node):
        authority = (self.folder / "ca.pem").read_text()
        if name == f"berlin-{node.split('-')[0]}-tls":
            return {"ca.pem": authority, f"{node}.pem": self.keystore(node)}
        if match := re.fullmatch(r"berlin-(controller|broker)-tls-(\d+)", name):
            blocks = re.findall(r"-----BEGIN .*?-----END .*?\n", self.keystore("-".join(match.groups())), re.DOTALL)
            return {
                "ca.crt": authority,
                "tls.crt": "".join(block for block in blocks if "PRIVATE KEY" not in block),
                "tls.key": "".join(block for block in blocks if "PRIVATE KEY" in block),
            }
        return {
            "master-keys": {"master.keys": (self.folder / "master.keys").read_text()},
            "users": {"users": "SCRAM-SHA-512=[name=operator,password=only-for-this-test]\n"},
            "broker-config": {"secret.properties": "num.partitions=7\n"},
            "store": {"store.properties": "remote.log.store.access.key.id=a\nremote.log.store.secret.access.key=b\n"},
            "kerberos": {"krb5.conf": "[libdefaults]\n", "mirror.keytab": ""},
            "store-ca": {"ca.pem": authority},
        }[name]


class RenderedSecrets:
    """The Secrets that `kagami standby render` has written."""

    def __init__(self, file: Path) -> None:
        items = json.loads(file.read_text())["items"]
        self.by_name: dict[str, dict[str, str]] = {item["metadata"]["name"]: item["stringData"] for item in items}

    def files(self, name: str, _node: str) -> dict[str, str]:
        return self.by_name[name]


class Pod:
    """A pod of a StatefulSet, with its mounts below the folder `root`."""

    def __init__(self, root, objects, secrets, role, node_id):
        self.root = root
        self.objects = objects
        self.secrets = secrets
        self.node = f"{role}-{node_id}"
        self.labels = {"apps.kubernetes.io/pod-index": str(node_id), "topology.kubernetes.io/zone": "zone-a"}
        self.spec = objects["StatefulSet", f"berlin-{role}"]["spec"]["template"]["spec"]

    def relocate(self, text):
        return re.sub(r"/(etc|var/lib)/kagami", lambda path: f"{self.root}{path[0]}", text)

    def files(self, volume):
        if "emptyDir" in volume:
            return {}
        if "configMap" in volume:
            return self.objects["ConfigMap", volume["configMap"]["name"]]["data"]
        if "secret" in volume:
            secret = volume["secret"]
            files = self.secrets.files(secret.get("secretName") or secret["name"], self.node)
            return {item["path"]: files[item["key"]] for item in secret["items"]} if "items" in secret else files
        return {path: text for source in volume["projected"]["sources"] for path, text in self.files(source).items()}

    def command(self, container):
        """Mounts the container's volumes, and returns its command line."""
        shutil.rmtree(self.root / "etc", ignore_errors=True)
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in container["volumeMounts"]:
            folder = Path(self.relocate(mount["mountPath"]))
            folder.mkdir(parents=True, exist_ok=True)
            # The claim begins empty, and only `kubectl exec` uses the administrator's key.
            if mount["name"] not in ("data", "admin"):
                for path, text in self.files(volumes[mount["name"]]).items():
                    (folder / path).parent.mkdir(exist_ok=True)
                    (folder / path).write_text(self.relocate(text))
        variables = {
            variable["name"]: self.labels[variable["valueFrom"]["fieldRef"]["fieldPath"].split("'")[1]]
            for variable in container["env"]
            if "valueFrom" in variable
        }
        words = [re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], word) for word in container["args"]]
        return [*container["command"], *map(self.relocate, words)]

    def run(self, container, *options):
        result = run(*self.command(container), *options)
        return result.stdout + result.stderr

    def check(self):
        # The second run is that of a restart.
        for _ in range(2):
            self.run(self.spec["initContainers"][0])
        output = self.run(self.spec["containers"][0], "--check")
        complaints = re.findall(r".*(?:WARN|has no effect).*", output)
        require(not complaints, f"{self.node}: " + "\n".join(complaints))
        if self.node == "controller-101":
            run("kagami-controller", "--check", "--config", self.relocate("/etc/kagami/config/restore.properties"))


def check_nodes(objects):
    cluster_id = re.findall(r"--cluster-id=([\w-]+)", json.dumps(objects["StatefulSet", "berlin-broker"]))[0]
    with tempfile.TemporaryDirectory() as folder:
        secrets = Secrets(Path(folder), cluster_id)
        for role in ("controller", "broker"):
            spec = objects["StatefulSet", f"berlin-{role}"]["spec"]
            first = spec["ordinals"]["start"]
            for node_id in {first, first + spec["replicas"] - 1}:
                Pod(Path(folder) / str(node_id), objects, secrets, role, node_id).check()


def check_commands(objects):
    """The command refuses an unknown verb or flag before it reaches --help."""
    for (kind, _), found in objects.items():
        if kind in ("Job", "CronJob", "Deployment"):
            spec = found["spec"].get("jobTemplate", found)["spec"]
            container = spec["template"]["spec"]["containers"][0]
            run(*container["command"], *container.get("args", []), "--help")


def check_monitoring():
    objects = parse(render(VALUES / "everything.yaml"))
    source = TREE / "scripts/monitoring"
    groups = objects["PrometheusRule", "berlin-alerts"]["spec"]["groups"]
    alerts = [rule["alert"] for group in groups for rule in group["rules"] if "alert" in rule]
    require(alerts == re.findall(r"- alert: (\w+)", (source / "alerts.yml").read_text()), "the alert rules differ")
    dashboard = json.loads(objects["ConfigMap", "berlin-dashboard"]["data"]["kagami.json"])
    require(dashboard == json.loads((source / "dashboard.json").read_text()), "the dashboard differs")
    labels = {"namespace": "default", "cluster": "berlin", "scraped": "true", "backup": "true"}
    require(groups[-1]["rules"][0]["labels"] == labels, "the alerts do not know of the release")
    merging = re.findall(r"\b(?:by|on) \((?!namespace)[^)]*\)", json.dumps(groups))
    require(not merging, f"alerts mix the releases of several namespaces: {merging}")
    with tempfile.TemporaryDirectory() as folder:
        rules = Path(folder) / "alerts.yml"
        rules.write_text(json.dumps({"groups": groups}))
        run("promtool", "check", "rules", rules)


def emptied(defaults: dict[str, Any], depth: int) -> dict[str, Any]:
    """Values in which each optional key at this depth is empty."""
    optional = {key: value for key, value in defaults.items() if key not in ("resources", "labels", "repository")}
    if depth == 0:
        return dict.fromkeys(optional.keys() - {"clusterId", "image"})
    return {key: emptied(value, depth - 1) for key, value in optional.items() if isinstance(value, dict)}


def check_empty_values() -> None:
    (defaults,) = parse((CHART / "values.yaml").read_text() + "kind: Values\nmetadata: {name: all}\n").values()
    del defaults["kind"], defaults["metadata"]
    options = ["--set=console.enabled=true,backup.enabled=true,backup.claim=backups"]
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "empty.json"
        for depth, settings in enumerate([[], options, options]):
            file.write_text(json.dumps(emptied(defaults, depth)))
            usual, empty = (render(VALUES / "defaults.yaml", *more, *settings) for more in ([], ["--values", file]))
            require(usual == empty, f"empty values at depth {depth} change the release")
    require("2Gi" not in render(VALUES / "defaults.yaml", "--set=broker.resources=null"), "requests cannot be removed")


def check_console_sign_in() -> None:
    settings = ("enabled=true", "signIn=true", "clusters={standby}", "tlsSecret=tls", "hosts={ops}")
    text = render(VALUES / "defaults.yaml", *(f"--set=console.{setting}" for setting in settings))
    (pod,) = (pod for name, pod in pod_templates(parse(text)) if name.endswith("-console"))
    arguments = pod["spec"]["containers"][0]["args"]
    require(arguments[:3] == ["--sign-in", "--cluster=standby", "--read-only"], f"the console gets {arguments}")
    require("console-password" not in text, "a console with sign-in has a shared password")


def pod_templates(objects: dict[tuple[str, str], Any]) -> Iterator[tuple[str, Any]]:
    for (kind, name), found in objects.items():
        if kind in ("StatefulSet", "Job", "CronJob", "Deployment"):
            yield name, found["spec"].get("jobTemplate", found)["spec"]["template"]


def check_own_pod_fields() -> None:
    objects = parse(render(VALUES / "everything.yaml", "--values", VALUES / "own-pod-fields.yaml"))
    for (_, name), found in objects.items():
        require(found["metadata"]["labels"]["site"] == "berlin", f"{name} lacks commonLabels")
    for name, pod in pod_templates(objects):
        labels, spec = pod["metadata"]["labels"], pod["spec"]
        wanted = {"site": "berlin", "team": "streams", "app.kubernetes.io/name": "kagami"}
        require(wanted.items() <= labels.items(), f"{name} has the labels {labels}")
        require("example.org/mesh" in pod["metadata"]["annotations"], f"{name} lacks podAnnotations")
        context = spec["securityContext"]
        require(not context.keys() & {"runAsUser", "runAsGroup", "fsGroup"}, f"{name} has a fixed user")
        require(context["runAsNonRoot"] and context["supplementalGroups"] == [5], f"{name} has the context {context}")
        volumes = {volume["name"]: volume for volume in spec["volumes"]}
        for container in spec["containers"] + spec.get("initContainers", []):
            mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in container["volumeMounts"]
                      if mount["name"] != "data"}
            require("emptyDir" in mounts["/tmp"] and "secret" in mounts["/etc/kagami/kerberos"], f"{name}: {mounts}")
            require(any(entry["name"] == "KRB5_CONFIG" for entry in container["env"]), f"{name} lacks extraEnv")
            context = container["securityContext"]
            require(context["capabilities"] and not context["readOnlyRootFilesystem"], f"{name}: {context}")


def check_as_subchart() -> None:
    with tempfile.TemporaryDirectory() as folder:
        parent = Path(folder)
        run("helm", "package", CHART, "--destination", parent / "charts")
        dependency = "{name: kagami, version: '*', condition: kagami.enabled}"
        chart = f"{{apiVersion: v2, name: site, version: 1.0.0, dependencies: [{dependency}]}}"
        (parent / "Chart.yaml").write_text(chart)
        lines = ["kagami:", "enabled: true", *(VALUES / "defaults.yaml").read_text().splitlines()]
        (parent / "values.yaml").write_text("\n  ".join(lines))
        objects = parse(run("helm", "template", "berlin", parent).stdout)
    require(objects == parse(render(VALUES / "defaults.yaml")), "the chart renders other objects as a subchart")


def check_growth():
    before, after = (parse(render(VALUES / "everything.yaml", f"--set=broker.replicas={count}")) for count in (3, 100))
    for key in (("StatefulSet", "berlin-controller"), ("StatefulSet", "berlin-broker")):
        require(before[key]["spec"]["template"] == after[key]["spec"]["template"], f"new brokers restart {key[1]}")


def check_dns_cache() -> None:
    for seconds, expected in ((45, ["45000"]), (3600, ["3600000"]), (0, [])):
        manifests = render(VALUES / "defaults.yaml", f"--set=dnsCacheSeconds={seconds}")
        keys = parse(manifests)["ConfigMap", "berlin-controller"]["data"]["controller.properties"]
        found = re.findall(r"broker\.address\.cache\.ms=(.*)", keys)
        require(found == expected, f"dnsCacheSeconds={seconds} gives the controllers {found}")


def check_api_port() -> None:
    for address, expected in (("0.0.0.0:8443", 8443), ("[::]:9095", 9095), ("127.0.0.1:9095", None), ("", None)):
        objects = parse(render(VALUES / "everything.yaml", rf"--set=controller.config.admin\.listener={address}"))
        ports = {port["name"]: port["port"] for port in objects["Service", "berlin-controller"]["spec"]["ports"]}
        require(ports.get("api") == expected, f"with admin.listener={address}, the Service has the ports {ports}")


def check_placement():
    objects = parse(render(VALUES / "everything.yaml"))
    spec = objects["StatefulSet", "berlin-controller"]["spec"]
    rules = spec["template"]["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    require(len(rules) == 2, "onePerMachine does not add to the rules in `affinity`")
    require(rules[1]["labelSelector"] == spec["selector"], "onePerMachine selects other pods")


def check_tiering():
    """No test may reach a cloud. So the store is a port of this process, and no program gets the machine's identity."""
    with socket.socket() as closed, tempfile.TemporaryDirectory() as folder:
        closed.bind(("127.0.0.1", 0))
        endpoint = f"https://127.0.0.1:{closed.getsockname()[1]}"
        values = f"url=s3://tier/berlin endpoint={endpoint} region=eu-west-1 credentialsSecret=store caSecret=store-ca"
        values += " checksum=true encryption=aws:kms kmsKeyId=alias/history newTopics=true"
        options = [f"--set=tiering.{value}" for value in values.split()]
        objects = parse(render(VALUES / "defaults.yaml", *options))
        secrets = Secrets(Path(folder), "")
        controller = Pod(Path(folder) / "101", objects, secrets, "controller", 101)
        controller.check()
        require("store" not in json.dumps(controller.spec["volumes"]), "a controller gets the store's credentials")
        keys = objects["ConfigMap", "berlin-controller"]["data"]["controller.properties"]
        require("log.remote.storage.enable=true" in keys, "the controllers do not tier new topics")
        keys = objects["ConfigMap", "berlin-broker"]["data"]["broker.properties"]
        for line in ("checksum.enable=true", "encryption=aws:kms", "kms.key.id=alias/history"):
            require(f"remote.log.store.{line}" in keys, f"the brokers lack {line}")
        broker = Pod(Path(folder) / "1", objects, secrets, "broker", 1)
        broker.run(broker.spec["initContainers"][0])
        result = attempt(*broker.command(broker.spec["containers"][0]), "--check")
        output = result.stdout + result.stderr
        has_tried = f"s3://tier/berlin at {endpoint}" in output and "store is unavailable" in output
        require(result.returncode == 1 and has_tried, f"the broker has not tried its store:\n{output}")

    options = ["--set=tiering.url=s3://tier,tiering.machineIdentity=true,broker.serviceAccountName=uploader"]
    objects = parse(render(VALUES / "defaults.yaml", *options))
    keys = objects["ConfigMap", "berlin-broker"]["data"]["broker.properties"]
    require("remote.log.store.machine.identity.enable=true" in keys, "the brokers do not use their identity")
    for role, account in (("broker", "uploader"), ("controller", None)):
        spec = objects["StatefulSet", f"berlin-{role}"]["spec"]["template"]["spec"]
        require(spec.get("serviceAccountName") == account, f"the {role}s have a wrong service account")


def check_rebuild() -> None:
    """The manual's command gets as far as the store, which is a closed port of this process."""
    manual = (CHART / "README.md").read_text().replace("\\\n", "")
    (command,) = re.findall(r"-- (kagami storage format .*--rebuild-from.*)", manual)
    with socket.socket() as closed, tempfile.TemporaryDirectory() as folder:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        values = f"url=s3://tier/berlin endpoint=https://{address} credentialsSecret=store caSecret=store-ca"
        options = [f"--set=tiering.{value}" for value in values.split()]
        options.append('--set-literal=mirrors.file=dr = {source = "paris"}')
        usual = parse(render(VALUES / "defaults.yaml", *options))
        objects = parse(render(VALUES / "defaults.yaml", *options, "--set=tiering.rebuild=true"))
        for kind in ("StatefulSet", "ConfigMap"):
            require(objects[kind, "berlin-broker"] == usual[kind, "berlin-broker"], "the value disturbs living brokers")
        founding = objects["ConfigMap", "berlin-controller"]["data"]["founding.properties"]
        require(founding.endswith("brokers=0\n"), "the controllers found an empty cluster before the rebuild")
        require(("Job", "berlin-mirrors") not in objects, "the mirrors are applied before the rebuild")
        controller = Pod(Path(folder) / "101", objects, Secrets(Path(folder), ""), "controller", 101)
        controller.check()
        errors = attempt(*controller.relocate(command).split(), "--dry-run").stderr
        require(f"cannot connect to {address}" in errors, f"the rebuild has not tried the store:\n{errors}")


def standby_example(table: str) -> str:
    """The manual's first example with this table."""
    pages = ("reference/standby-file.md", "standby/containers.md")
    manual = "".join((TREE / "docs" / page).read_text() for page in pages)
    return next(block for block in re.findall(r"```toml\n(.*?)```", manual, re.DOTALL) if table in block)


def check_standby(table: str, key_prefix: str) -> None:
    """The manual's standby gets as far as the store of this table, which is a closed port of this process."""
    whole, kubernetes = standby_example("[nodes]"), standby_example("[kubernetes]")
    with socket.socket() as closed, tempfile.TemporaryDirectory() as name:
        closed.bind(("127.0.0.1", 0))
        folder, endpoint = Path(name), f"https://127.0.0.1:{closed.getsockname()[1]}"
        text = re.sub(r"\[nodes\]\n(.+\n)+", kubernetes, whole)
        (folder / "berlin.toml").write_text(text.replace("[bucket]", f"[{table}]\nendpoint='{endpoint}'\nca='ca.pem'"))
        credentials = Secrets(folder, "").files("store", "")["store.properties"]
        (folder / "store.properties").write_text(credentials.replace("remote.log.store", key_prefix))
        run("env", f"KAGAMI_CLUSTERS={folder}", "kagami", "standby", "render", folder / "berlin.toml")
        objects = parse(render(folder / "berlin/helm/values.yaml", "--namespace=kafka"))
        secrets = RenderedSecrets(folder / "berlin/helm/secrets.yaml")
        manifests = json.dumps(list(objects.values()))
        unused = [secret for secret in secrets.by_name.keys() - {"berlin-cluster-id"} if f'"{secret}"' not in manifests]
        require(not unused, f"the chart does not use the standby's Secrets {unused}")
        controller = Pod(folder / "101", objects, secrets, "controller", 101)
        controller.check()
        require("witness" not in json.dumps(controller.spec), "a controller gets the witness's credentials")
        broker = Pod(folder / "3", objects, secrets, "broker", 3)
        broker.run(broker.spec["initContainers"][0])
        result = attempt(*broker.command(broker.spec["containers"][0]), "--check")
        output = result.stdout + result.stderr
        has_tried = all(part in output for part in (f"berlin at {endpoint}", "store is unavailable", key_prefix))
        require(has_tried and "WARN" not in output, f"the standby's broker has a problem beside its store:\n{output}")
    print(f"the chart and the programs accept a rendered standby with a {table}")


def check_standby_authentication() -> None:
    """A broker accepts the manual's tables for certificates, PLAIN and OAuth. Its token issuer is a closed port."""
    whole, tables, kubernetes = map(standby_example, ("[nodes]", "[authentication.certificates]", "[kubernetes]"))
    with socket.socket() as closed, tempfile.TemporaryDirectory() as name:
        closed.bind(("127.0.0.1", 0))
        folder, issuer = Path(name), f"127.0.0.1:{closed.getsockname()[1]}"
        text = re.sub(r"\[bucket\]\n(.+\n)+", "", re.sub(r"\[nodes\]\n(.+\n)+", kubernetes, whole))
        (folder / "berlin.toml").write_text(text + tables.replace("login.example.com", issuer))
        (folder / "company-ca.pem").write_text(Secrets(folder, "").files("store-ca", "")["ca.pem"])
        module = "org.apache.kafka.common.security.plain.PlainLoginModule"
        (folder / "plain-users.jaas").write_text(f'{module} required user_shop="canary";')
        run("env", f"KAGAMI_CLUSTERS={folder}", "kagami", "standby", "render", folder / "berlin.toml")
        objects = parse(render(folder / "berlin/helm/values.yaml", "--namespace=kafka"))
        require("canary" not in json.dumps(list(objects.values())), "a password stands outside the Secrets")
        broker = Pod(folder / "3", objects, RenderedSecrets(folder / "berlin/helm/secrets.yaml"), "broker", 3)
        broker.run(broker.spec["initContainers"][0])
        output = broker.run(broker.spec["containers"][0], "--check")
        for part in ("EXTERNALCERTS://berlin-3.example.com:9097", "PLAIN,OAUTHBEARER", "principals=User:kagami-admin"):
            require(part in output, f"the standby's broker lacks {part}:\n{output}")
    print("the chart and the broker accept a rendered standby with certificates, PLAIN and OAuth")


def check_released_values() -> None:
    """A release's defaults name each of its values, and the schema refuses a value that it no longer knows."""
    examples = [file for file in sorted(TREE.glob("tests/releases/*/chart/*.yaml")) if file.name != "values.yaml"]
    require(examples, "tests/releases has no values of the chart")
    for example in examples:
        objects = parse(render(example.with_name("values.yaml"), "--values", example))
        check_nodes(objects)
        check_commands(objects)
    print(f"the chart accepts {len(examples)} files with released values")


def check_refusals():
    for setting, message in REFUSED:
        result = attempt("helm", "template", "berlin", CHART, "--values", VALUES / "defaults.yaml", "--set", setting)
        require(result.returncode != 0, f"the chart accepts {setting}")
        require(message in result.stderr, f"{setting} is refused without the words {message!r}:\n{result.stderr}")


def main():
    programs = Path(sys.argv[1] if len(sys.argv) > 1 else os.environ.get("KAGAMI_BIN", TREE / "target/debug"))
    require((programs / "kagami").exists(), f"{programs}/kagami is missing; build it first")
    tools = run(HERE / "tools.sh").stdout.strip()
    os.environ["PATH"] = f"{programs.resolve()}:{tools}:{os.environ['PATH']}"
    # A node refuses master keys that others can read.
    os.umask(0o077)

    version = run("kagami", "--version").stdout.split()[1]
    require(f'appVersion: "{version}"' in (CHART / "Chart.yaml").read_text(), f"Chart.yaml lacks the version {version}")
    for values in sorted(VALUES.glob("*.yaml")):
        run("helm", "lint", CHART, "--values", values)
        manifests = render(values)
        require(manifests == render(values, "--is-upgrade"), f"two renderings of {values.name} differ")
        objects = parse(manifests)
        check_nodes(objects)
        check_commands(objects)
        print(f"{values.name}: {len(objects)} objects, and the programs accept their configs", flush=True)
    check_monitoring()
    check_empty_values()
    check_console_sign_in()
    check_own_pod_fields()
    check_as_subchart()
    check_growth()
    check_dns_cache()
    check_api_port()
    check_placement()
    check_tiering()
    check_rebuild()
    check_standby("bucket", "remote.log.store")
    check_standby("witness", "witness.store")
    check_standby_authentication()
    check_released_values()
    check_refusals()
    print(f"the chart refuses {len(REFUSED)} wrong settings")


if __name__ == "__main__":
    main()
