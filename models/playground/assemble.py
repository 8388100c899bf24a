"""Embeds the WebAssembly module and the playground's scripts in the web page.

Usage: assemble.py MODULE PAGE
"""
import base64
import gzip
import sys
from pathlib import Path


def source(name):
    return (Path(__file__).parent / "../display/page" / name).read_text(encoding="utf-8")


module, page = map(Path, sys.argv[1:])
packed = base64.b64encode(gzip.compress(module.read_bytes(), mtime=0)).decode()
scripts = [f"const PACKED_MODULE = '{packed}'"]
scripts += map(source, ("core.js", "wasm.js", "ensemble.js", "playground.js"))
text = source("index.html")
for marker, content in {"/*style*/": source("style.css"), "/*script*/": "\n".join(scripts)}.items():
    assert text.count(marker) == 1, marker
    text = text.replace(marker, content)
page.write_text(text, encoding="utf-8")
print(f"{page}: {page.stat().st_size / 1e6:.2f} MB (module: {len(packed) / 1e6:.2f} MB)")
