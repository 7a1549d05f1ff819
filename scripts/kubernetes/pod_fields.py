"""The fields of a pod that the runner knows. Any other field fails the test, because ignoring it would prove nothing.

A dictionary lists the fields of an object, or of each object in a list. A tuple lists the permitted values.
"""

from typing import Any

ANY = None

PROBE = {
    "httpGet": {"path": ANY, "port": ANY, "scheme": ("HTTP",)},
    "tcpSocket": {"port": ANY},
    "initialDelaySeconds": ANY,
    "periodSeconds": ANY,
    "timeoutSeconds": ANY,
    "failureThreshold": ANY,
    "successThreshold": (1,),
}

IDENTITY = {
    "runAsUser": ANY,
    "runAsGroup": ANY,
    "runAsNonRoot": (True,),
    # Accepted, but not imitated.
    "seccompProfile": {"type": ("RuntimeDefault",)},
}

CONTAINER = {
    "name": ANY,
    "command": ANY,
    "args": ANY,
    "env": {
        "name": ANY,
        "value": ANY,
        "valueFrom": {"fieldRef": {"apiVersion": ("v1",), "fieldPath": ANY}, "secretKeyRef": {"name": ANY, "key": ANY}},
    },
    "ports": {"name": ANY, "containerPort": ANY, "protocol": ("TCP",)},
    "volumeMounts": {"name": ANY, "mountPath": ANY, "readOnly": ANY, "subPath": ANY},
    "startupProbe": PROBE,
    "livenessProbe": PROBE,
    "readinessProbe": PROBE,
    "securityContext": {
        **IDENTITY,
        "allowPrivilegeEscalation": (False,),
        "readOnlyRootFilesystem": (True,),
        "capabilities": {"drop": ("ALL",)},
    },
    # Accepted, but not imitated.
    "image": ANY,
    "imagePullPolicy": ANY,
    "resources": ANY,
    "terminationMessagePath": ANY,
    "terminationMessagePolicy": ANY,
}

FILES = {"name": ANY, "items": {"key": ANY, "path": ANY}}

POD = {
    "initContainers": CONTAINER,
    "containers": CONTAINER,
    "volumes": {
        "name": ANY,
        "emptyDir": {"medium": ANY, "sizeLimit": ANY},
        "persistentVolumeClaim": {"claimName": ANY},
        "configMap": {**FILES, "defaultMode": ANY},
        "secret": {"secretName": ANY, "items": FILES["items"], "defaultMode": ANY},
        "projected": {"sources": {"configMap": FILES, "secret": FILES}, "defaultMode": ANY},
    },
    "securityContext": {**IDENTITY, "fsGroup": ANY, "fsGroupChangePolicy": ANY},
    "restartPolicy": ("Always", "OnFailure", "Never"),
    "terminationGracePeriodSeconds": ANY,
    "hostname": ANY,
    "subdomain": ANY,
    "nodeName": ANY,
    "dnsPolicy": ("ClusterFirst",),
    "automountServiceAccountToken": (False,),
    # Accepted, but not imitated.
    "affinity": ANY,
    "enableServiceLinks": ANY,
    "imagePullSecrets": ANY,
    "nodeSelector": ANY,
    "preemptionPolicy": ANY,
    "priority": ANY,
    "schedulerName": ANY,
    "serviceAccount": ANY,
    "serviceAccountName": ANY,
    "tolerations": ANY,
    "topologySpreadConstraints": ANY,
}


def unknown(value: Any, known: Any = POD, path: str = "spec") -> list[str]:
    if known is ANY:
        return []
    if isinstance(value, list):
        return [found for item in value for found in unknown(item, known, f"{path}[]")]
    if isinstance(known, tuple):
        return [] if value in known else [f"{path}={value}"]
    return [
        found
        for key, item in value.items()
        for found in (unknown(item, known[key], f"{path}.{key}") if key in known else [f"{path}.{key}"])
    ]
