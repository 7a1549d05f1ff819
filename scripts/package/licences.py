#!/usr/bin/env python3
"""Prints the licences of the crates in the three programs. Most licences ask that their text goes with a binary."""
import json
import pathlib
import re
import subprocess

TREE = pathlib.Path(__file__).resolve().parents[2]
LICENCE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice)", re.IGNORECASE)


def output(command):
    return subprocess.check_output(command.split(), cwd=TREE, text=True)


linked = output("cargo tree --locked --edges normal,no-proc-macro --prefix none")
linked = {tuple(line.split()[:2]) for line in linked.splitlines()}
host = output("rustc --print host-tuple")
crates_by_text = {}
for crate in json.loads(output(f"cargo metadata --locked --format-version 1 --filter-platform {host}"))["packages"]:
    if not crate["source"] or (crate["name"], "v" + crate["version"]) not in linked:
        continue
    print(f"{crate['name']} {crate['version']}: {crate['license']}")
    for file in sorted(pathlib.Path(crate["manifest_path"]).parent.rglob("*")):
        if LICENCE_FILE.match(file.name) and file.is_file():
            crates_by_text.setdefault(file.read_text("utf-8", "replace").strip(), set()).add(crate["name"])
for text, crates in crates_by_text.items():
    print(f"\n======== {', '.join(sorted(crates))}\n\n{text}")
