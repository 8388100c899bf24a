"""An mdBook preprocessor that rewrites links to files outside the book's source directory.

The specification and one image enter the book through symbolic links. The pages link to the real
paths, so that they also work in the repository. In the book, they must use the symbolic links.
"""

import json
import re
import sys

# mdBook first calls this script with `supports RENDERER`. Exit code 0 means yes.
if "supports" not in sys.argv:
    _, book = json.load(sys.stdin)
    text = json.dumps(book)
    text = text.replace("../../spec/", "spec/").replace(
        "../../counterexample.svg", "../counterexample.svg"
    )
    # Links from the specification to the book's pages.
    text = text.replace("../docs/src/", "../")
    # The book includes all transcripts in one page.
    text = re.sub(
        r"\(\.\./\.\./tests/transcripts/0?([\w-]+)\.txt\)", r"(transcripts.md#\1)", text
    )
    print(text)
