"""A client of the Kubernetes API, for the one namespace of the test."""

import http.client
import json
import ssl
import threading
from pathlib import Path
from typing import Any

from waiting import Failure, runner_errors

Object = dict[str, Any]

NAMESPACE = "kagami"
API_PORT = 6443
CORE = f"/api/v1/namespaces/{NAMESPACE}"


class Refused(Failure):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class Api:
    def __init__(self, certificate: Path, token: str) -> None:
        self.tls = ssl.create_default_context(cafile=certificate)
        self.token = token

    def request(self, method: str, path: str, body: Object | None = None) -> http.client.HTTPResponse:
        connection = http.client.HTTPSConnection("127.0.0.1", API_PORT, context=self.tls)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        if response.status >= 300:
            raise Refused(response.status, f"{method} {path}: {response.status} {response.read().decode()}")
        return response

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        with self.request(method, path, body) as response:
            return json.load(response)

    def status_of(self, method: str, path: str, body: Object | None = None) -> int:
        try:
            with self.request(method, path, body) as response:
                response.read()
                return response.status
        except Refused as refusal:
            return refusal.status

    def change(self, method: str, path: str, body: Object) -> None:
        """Changes an object, unless somebody has deleted or replaced it."""
        try:
            self.call(method, path, body)
        except Refused as refusal:
            replaced = refusal.status == 422 and "metadata.uid" in str(refusal)
            if refusal.status not in (404, 409) and not replaced:
                raise

    def set_status(self, kind: str, item: Object, status: Object) -> None:
        body = {"metadata": {"uid": item["metadata"]["uid"]}, "status": status}
        self.change("PATCH", f"{CORE}/{kind}/{item['metadata']['name']}/status", body)


class Watch:
    """The current objects of one kind, by their names."""

    def __init__(self, api: Api, kind: str, changed: threading.Event) -> None:
        self.items: dict[str, Object] = {}
        events = api.request("GET", f"{CORE}/{kind}?watch=true&resourceVersion=0&timeoutSeconds=86400")
        threading.Thread(target=self.follow, args=(kind, events, changed), daemon=True).start()

    def follow(self, kind: str, events: http.client.HTTPResponse, changed: threading.Event) -> None:
        try:
            for line in events:
                event = json.loads(line)
                name = event["object"]["metadata"]["name"]
                # Other threads iterate over the old dictionary.
                items = {**self.items, name: event["object"]}
                if event["type"] == "DELETED":
                    del items[name]
                self.items = items
                changed.set()
        finally:
            runner_errors.append(f"the API server has ended the watch of {kind}")
