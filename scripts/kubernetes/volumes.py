"""Makes a folder for each volume of a pod, with the owners and modes that a kubelet gives it."""

import base64
import os
from pathlib import Path

from api import CORE, Api, Object
from waiting import expect


def claim_folder(work: Path, claim: Object) -> Path:
    """A claim that was deleted and made anew has a new uid, and so an empty folder."""
    return work / "claims" / claim["metadata"]["uid"]


def secret_values(api: Api, name: str) -> dict[str, bytes]:
    data = api.call("GET", f"{CORE}/secrets/{name}").get("data", {})
    return {key: base64.b64decode(value) for key, value in data.items()}


def files_of(api: Api, source: Object) -> dict[str, bytes]:
    if "secret" in source:
        reference = source["secret"]
        name = reference.get("secretName") or reference["name"]
        values = secret_values(api, name)
    else:
        reference = source["configMap"]
        name = reference["name"]
        data = api.call("GET", f"{CORE}/configmaps/{name}").get("data", {})
        values = {key: value.encode() for key, value in data.items()}
    if "items" not in reference:
        return values
    for item in reference["items"]:
        expect(item["key"] in values, f"{name} has no key {item['key']}")
    return {item["path"]: values[item["key"]] for item in reference["items"]}


def prepare(api: Api, work: Path, folder: Path, volume: Object, fs_group: int | None) -> tuple[Path, bool]:
    """Returns the folder of a volume, and whether a pod may write to it. `folder` serves if it is no claim."""
    if "emptyDir" in volume:
        folder.mkdir()
        folder.chmod(0o777)
        return folder, True
    if "persistentVolumeClaim" in volume:
        name = volume["persistentVolumeClaim"]["claimName"]
        folder = claim_folder(work, api.call("GET", f"{CORE}/persistentvolumeclaims/{name}"))
        if not folder.exists():
            # A new ext4 volume is not empty.
            (folder / "lost+found").mkdir(mode=0o700, parents=True)
            if fs_group is not None:
                for path, mode in ((folder, 0o2775), (folder / "lost+found", 0o2770)):
                    os.chown(path, 0, fs_group)
                    path.chmod(mode)
        return folder, True

    folder.mkdir()
    settings = volume.get("projected") or volume.get("secret") or volume["configMap"]
    for source in settings.get("sources", [volume]):
        for name, content in files_of(api, source).items():
            file = folder / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
            os.chown(file, 0, fs_group or 0)
            file.chmod(settings["defaultMode"] | (0 if fs_group is None else 0o440))
    return folder, False
