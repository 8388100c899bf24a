#!/usr/bin/env python3
"""Checks that the default `check` passes after edits of Zab that keep the protocol correct.

The script copies the source tree as run.py does, and puts each edit behind a run-time switch.
Requires Python 3.11.
"""

import sys

from run import problems, weave
from sample import build, verdict

EDITS = {
    "epochs-grow-by-two": {
        "file": "src/discovery.rs",
        "text": "let next = «highest.next()»;",
        "instead": "highest.next().and_then(Epoch::next)",
    },
    "leader-always-sends-snap": {
        "file": "src/synchronization.rs",
        "text": "history.difference(last, end)",
        "instead": """history.difference(last, end).map(|_| Difference::Snap {
            snapshot: history.snapshot().clone().into(),
            entries: (history.after(history.snapshot().zxid))
                .take_while(|it| it.zxid <= end).cloned().collect(),
        })""",
    },
    "learner-sends-its-whole-history": {
        "file": "src/discovery.rs",
        "text": "match «history.floor(last)» {",
        "instead": "None",
    },
}


def main():
    for problem in problems(EDITS, [{"name": "", "check": "", "without": EDITS}]):
        sys.exit(f"FAILED: {problem}")
    build(weave(EDITS))
    failed = []
    for name in EDITS:
        result, details = verdict((name,))
        print(f"{name}: {details}", flush=True)
        failed += [name] * (result != "survives")
    if failed:
        sys.exit(f"FAILED: the check rejects {', '.join(failed)}")
    print(f"PASSED: the check accepts all {len(EDITS)} edits")


if __name__ == "__main__":
    main()
