#!/usr/bin/env -S python3 -B
"""sbom.py VERSION: prints the crates in the programs as a CycloneDX 1.5 document."""

import json
import sys
from urllib.parse import quote

from crates import Crate, linked_crates


def component(crate: Crate) -> dict[str, object]:
    return {
        "type": "library",
        "name": crate["name"],
        "version": crate["version"],
        "purl": f"pkg:cargo/{crate['name']}@{quote(crate['version'])}",
        # Older crates write a slash for OR, which SPDX does not allow.
        "licenses": [{"expression": " OR ".join(part.strip() for part in crate["license"].split("/"))}],
    }


if len(sys.argv) != 2:
    sys.exit(__doc__)
kagami = {"type": "application", "name": "kagami", "version": sys.argv[1], "licenses": [{"expression": "Apache-2.0"}]}
document = {
    "bomFormat": "CycloneDX",
    "specVersion": "1.5",
    "version": 1,
    "metadata": {"component": kagami},
    "components": [component(crate) for crate in linked_crates()],
}
print(json.dumps(document, indent=2))
