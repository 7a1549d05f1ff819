"""Starts the real etcd, API server and controller manager. They end with the test's process namespace."""

import json
import os
import secrets
import subprocess
from pathlib import Path

from api import API_PORT, CORE, NAMESPACE, Api
from waiting import expect, run, until

CONTROLLERS = """statefulset deployment replicaset disruption endpointslice job serviceaccount garbage-collector
    namespace persistentvolumeclaim-protection"""


def start(folder: Path) -> Api:
    """Also points `kubectl` and `helm` at the new API server."""
    folder.mkdir()
    programs: dict[str, subprocess.Popen[bytes]] = {}

    def launch(program: str, flags: str) -> None:
        with (folder / f"{program}.log").open("wb") as log:
            programs[program] = subprocess.Popen([program, *flags.split()], cwd=folder, stdout=log, stderr=log)

    def answering(path: str) -> Api | None:
        for program, process in programs.items():
            if process.poll() is not None:
                expect(False, f"{program} has ended:\n{(folder / f'{program}.log').read_text()[-2000:]}")
        try:
            api = Api(certificate, token)
            return api if api.status_of("GET", path) == 200 else None
        except OSError:
            return None

    token = secrets.token_hex(16)
    certificate = folder / "certs/apiserver.crt"
    server, client, peer = f"https://127.0.0.1:{API_PORT}", "http://127.0.0.1:2379", "http://127.0.0.1:2380"
    (folder / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    run("openssl", "genrsa", "-out", folder / "sa.key", "2048")
    kubeconfig = {
        "clusters": [{"name": "test", "cluster": {"server": server, "certificate-authority": str(certificate)}}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin", "namespace": NAMESPACE}}],
        "current-context": "test",
    }
    (folder / "kubeconfig").touch(mode=0o600)
    (folder / "kubeconfig").write_text(json.dumps(kubeconfig))
    os.environ["KUBECONFIG"] = str(folder / "kubeconfig")

    # etcd 3.4 does not start on arm64 without this, and ignores it on amd64.
    os.environ["ETCD_UNSUPPORTED_ARCH"] = "arm64"
    launch(
        "etcd",
        f"""--data-dir etcd --listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer}
        --initial-advertise-peer-urls {peer} --initial-cluster default={peer}""",
    )
    # Without the translation to SPDY, the WebSocket of `kubectl exec` reaches node_server.py as it is.
    launch(
        "kube-apiserver",
        f"""--etcd-servers {client} --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port {API_PORT}
        --cert-dir certs --endpoint-reconciler-type none --service-cluster-ip-range 192.0.2.0/24
        --token-auth-file tokens.csv --authorization-mode RBAC --anonymous-auth=false
        --service-account-key-file sa.key --service-account-signing-key-file sa.key --service-account-issuer {server}
        --feature-gates TranslateStreamCloseWebsocketRequests=false""",
    )
    api = until("the API server is ready", lambda: answering("/readyz"))
    controllers = ",".join(f"{name}-controller" for name in CONTROLLERS.split())
    launch(
        "kube-controller-manager",
        f"""--kubeconfig kubeconfig --secure-port 0 --leader-elect=false --flex-volume-plugin-dir flex
        --controllers {controllers}""",
    )
    labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
    api.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
    return until("the controller manager works", lambda: answering(f"{CORE}/serviceaccounts/default"))
