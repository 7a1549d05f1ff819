"""Answers the API server's calls to the node, so that the real `kubectl logs`, `exec` and `cp` work."""

import base64
import contextlib
import hashlib
import json
import os
import ssl
import struct
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import IO
from urllib.parse import parse_qs, urlsplit

from node import Node
from pod import NODE_NAME

PORT = 10250
# RFC 6455.
WEBSOCKET_KEY_SUFFIX = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
BINARY, CLOSE = 2, 8
# The first byte of a message names its channel.
PROTOCOL = "v5.channel.k8s.io"
STDIN, STDOUT, STDERR, RESULT, END_OF_CHANNEL = 0, 1, 2, 3, 255


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    node: Node

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        query = parse_qs(url.query, keep_blank_values=True)
        _, action, _namespace, pod_name, name = url.path.split("/")
        pod = self.node.pod(pod_name)
        container = next((each for each in pod.init + pod.main if each.name == name), None) if pod else None
        if container and action == "containerLogs" and query.keys() <= {"tailLines"}:
            lines = container.log.read_bytes().splitlines(keepends=True)
            self.answer(200, b"".join(lines[-int(query.get("tailLines", ["0"])[0]) :]))
        elif container and container.running and action == "exec" and "tty" not in query:
            self.execute(container.inside(query["command"]), "input" in query)
        else:
            self.answer(400, f"the container does not run, or the runner does not know {self.path}".encode())

    def log_message(self, format: str, *args: object) -> None:
        pass

    def answer(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def execute(self, command: list[str], has_input: bool) -> None:
        proof = hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_KEY_SUFFIX).encode()).digest()
        self.send_response(101)
        self.send_header("Upgrade", "websocket")
        self.send_header("Connection", "Upgrade")
        self.send_header("Sec-WebSocket-Accept", base64.b64encode(proof).decode())
        self.send_header("Sec-WebSocket-Protocol", PROTOCOL)
        self.end_headers()
        self.close_connection = True
        self.sending = threading.Lock()

        pipe = subprocess.PIPE
        process = subprocess.Popen(command, stdin=pipe if has_input else subprocess.DEVNULL, stdout=pipe, stderr=pipe)
        receiver = threading.Thread(target=self.receive, args=(process.stdin,), daemon=True)
        errors = threading.Thread(target=self.forward, args=(process.stderr, STDERR), daemon=True)
        receiver.start()
        errors.start()
        self.forward(process.stdout, STDOUT)
        errors.join()
        code = process.wait()
        causes = [{"reason": "ExitCode", "message": str(code if code > 0 else 128 - code)}]
        failure = {"status": "Failure", "reason": "NonZeroExitCode", "details": {"causes": causes}}
        self.send(BINARY, bytes([RESULT]) + json.dumps(failure if code else {"status": "Success"}).encode())
        self.send(CLOSE, struct.pack(">H", 1000))
        receiver.join(10)

    def send(self, kind: int, payload: bytes) -> None:
        size = len(payload)
        length = bytes([size]) if size < 126 else struct.pack(">BH", 126, size)
        with self.sending, contextlib.suppress(OSError):
            self.wfile.write(bytes([0x80 | kind]) + length + payload)

    def forward(self, output: IO[bytes] | None, channel: int) -> None:
        while output and (chunk := os.read(output.fileno(), 16384)):
            self.send(BINARY, bytes([channel]) + chunk)

    def receive(self, stdin: IO[bytes] | None) -> None:
        message = b""
        with contextlib.suppress(OSError, struct.error), stdin or contextlib.nullcontext():
            while True:
                flags, size = struct.unpack("BB", self.rfile.read(2))
                size &= 0x7F
                if size >= 126:
                    size = int.from_bytes(self.rfile.read(2 if size == 126 else 8), "big")
                mask = self.rfile.read(4)
                payload = bytes(byte ^ mask[index % 4] for index, byte in enumerate(self.rfile.read(size)))
                kind, last = flags & 0x0F, flags & 0x80
                if kind == CLOSE:
                    return
                if kind > CLOSE:
                    # A ping needs a pong, whose number is one higher.
                    self.send(kind + 1, payload)
                    continue
                message += payload
                if not last:
                    continue
                if stdin and message[:1] == bytes([STDIN]):
                    stdin.write(message[1:])
                    stdin.flush()
                elif stdin and message == bytes([END_OF_CHANNEL, STDIN]):
                    stdin.close()
                message = b""


def start(node: Node, certificates: Path) -> None:
    Handler.node = node
    # By default the API server accepts any certificate from a node, so its own one serves.
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificates / "apiserver.crt", certificates / "apiserver.key")
    server = ThreadingHTTPServer(("127.0.0.1", PORT), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    status = {
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": PORT}},
    }
    node.api.call("POST", "/api/v1/nodes", {"metadata": {"name": NODE_NAME}, "status": status})
