"""Follows the book's page "Bringing back a deleted subtree"."""

import json
import re

from harness.process import output


def bring_back(tool, path, session):
    """Import the state of `path` before the first change of the mistaken `session`. `tool` is the
    program with its global options. Return the sessions whose ephemerals are gone."""
    changes = map(json.loads, output(*tool, "history", path, "--json").splitlines())
    first = next(it for it in changes if it["session"] == hex(session))
    good = hex(int(first["zxid"], 16) - 1)
    differences = output(*tool, "shell", "diff", "--from", good, path)
    export = output(*tool, "shell", "export", "--at", good, path)
    print(output(*tool, "shell", "import", "--keep-existing", path, input=export))
    return set(re.findall(r"(?m)^delete .* \(ephemeral of session (\w+)\)$", differences))
