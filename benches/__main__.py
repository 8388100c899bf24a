"""Runs a benchmark. All of them need Linux."""

import argparse
import signal
import subprocess
import sys

from benches import (
    build_time,
    capacity,
    compare,
    control,
    counts,
    footprint,
    layouts,
    soak,
    stalls,
    training,
    transfers,
)
from benches.common import UsageError

# Each module has the functions `add_arguments` and `main`. Those that need servers start them with
# `harness.ensemble`, as the system tests do.
COMMANDS = {
    "compare": compare,
    "control": control,
    "layouts": layouts,
    "transfers": transfers,
    "capacity": capacity,
    "footprint": footprint,
    "soak": soak,
    "stalls": stalls,
    "counts": counts,
    "build-time": build_time,
    "training": training,
}


def main():
    parser = argparse.ArgumentParser(prog="cargo xtask bench", description=__doc__)
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", required=True)
    for name, module in COMMANDS.items():
        summary = module.__doc__.split("\n\n")[0]
        command = commands.add_parser(name, help=summary, description=module.__doc__)
        command.formatter_class = argparse.RawDescriptionHelpFormatter
        module.add_arguments(command.add_argument)
    options = parser.parse_args()
    # An exception lets the benchmark stop its servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    try:
        COMMANDS[options.command].main(options)
    except UsageError as error:
        commands.choices[options.command].error(str(error))
    except (AssertionError, subprocess.CalledProcessError) as error:
        sys.exit(f"FAILED: {error}")


if __name__ == "__main__":
    main()
