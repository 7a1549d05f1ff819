"""decrypt.py KEY_FILE FOLDER NAME: prints the plain bytes of an object, from a copy of an encrypted store in FOLDER.

It follows docs/reference/formats.md, and shares no code with Kagami. It needs the package `cryptography`.
"""
import base64
import hashlib
import re
import sys
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

HEADER_BYTES, SEGMENT_BYTES = 40, 4096


def key_of(key_file: Path, marker: str) -> bytes:
    for word in re.sub("#.*", "", key_file.read_text()).replace(",", " ").split():
        key = base64.b64decode(word)
        if f"key.id={hashlib.sha256(key).hexdigest()[:16]}" in marker.splitlines():
            return key
    sys.exit(f"{key_file} does not have the key of this store")


def decrypt(key: bytes, name: str, stored: bytes) -> bytes:
    if len(stored) <= HEADER_BYTES or stored[0] != HEADER_BYTES:
        sys.exit(f"{name} is no encrypted object")
    salt, nonce_prefix = stored[1:33], stored[33:HEADER_BYTES]
    cipher = AESGCM(HKDF(SHA256(), 32, salt, name.encode()).derive(key))
    texts = []
    for number, start in enumerate(range(0, len(stored), SEGMENT_BYTES)):
        end = start + SEGMENT_BYTES
        nonce = nonce_prefix + number.to_bytes(4) + bytes([end >= len(stored)])
        texts.append(cipher.decrypt(nonce, stored[max(start, HEADER_BYTES):end], None))
    return b"".join(texts)


def main(key_file: str, folder: str, name: str) -> None:
    key = key_of(Path(key_file), Path(folder, "kagami-encryption").read_text())
    sys.stdout.buffer.write(decrypt(key, name, Path(folder, name).read_bytes()))


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(*sys.argv[1:])
