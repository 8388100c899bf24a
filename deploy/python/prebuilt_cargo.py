#!/usr/bin/env python3
"""Replaces cargo for maturin, which has no option to package an existing program.

Instead of compiling, it reports the file $PREBUILT as the result. Other commands go to cargo.
"""

import json
import os
import subprocess
import sys

if sys.argv[1] not in ("build", "rustc"):
    os.execvp("cargo", ["cargo", *sys.argv[1:]])

metadata = subprocess.check_output(
    ["cargo", "metadata", "--no-deps", "--format-version=1"]
)
package = next(
    it for it in json.loads(metadata)["packages"] if it["name"] == "keepright"
)
artifact = {
    "reason": "compiler-artifact",
    "package_id": package["id"],
    "manifest_path": package["manifest_path"],
    "target": next(it for it in package["targets"] if it["kind"] == ["bin"]),
    "profile": {
        "opt_level": "3",
        "debug_assertions": False,
        "overflow_checks": False,
        "test": False,
    },
    "features": [],
    "filenames": [os.environ["PREBUILT"]],
    "executable": os.environ["PREBUILT"],
    "fresh": True,
}
print(json.dumps(artifact))
