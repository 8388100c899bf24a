"""Builds a variant of the server from an edited copy of the source tree.

A variant is a TOML file with a list of edits. Each replaces the text `old` in `file` with `new`.
"""

import tomllib

from harness import ROOT
from harness.process import run


def edited_sources(variant):
    """Return the files that a variant changes, with their new content."""
    files = {}
    for edit in tomllib.loads(variant.read_text())["edit"]:
        text = files.get(edit["file"]) or (ROOT / edit["file"]).read_text()
        assert text.count(edit["old"]) == 1, f"update {variant}: {edit}"
        files[edit["file"]] = text.replace(edit["old"], edit["new"])
    return files


def build_variant(variant):
    """Build the server with the edits of a variant, and return the path of the program."""
    copy, changed = ROOT / "target/variants" / variant.stem, edited_sources(variant)
    for name in run("git", "ls-files", cwd=ROOT, capture_output=True).stdout.splitlines():
        if (ROOT / name).is_file():
            content = changed[name].encode() if name in changed else (ROOT / name).read_bytes()
            # Cargo builds a file again after any write.
            if not (copy / name).exists() or (copy / name).read_bytes() != content:
                (copy / name).parent.mkdir(parents=True, exist_ok=True)
                (copy / name).write_bytes(content)
    options = ["--target-dir", "target"]
    run("cargo", "build", "--quiet", "-p", "keepright", *options, cwd=copy)
    return str(copy / "target/debug/keepright")
