"""Replaces `java` when kazoo's suite starts ZooKeeper, and runs keepright with the same options."""

import os
import sys

from harness.ensemble import CLIENT_THREADS

OPTIONS = (
    "-Dreadonlymode.enabled=",
    "-Djava.security.auth.login.config=",
    "-Dzookeeper.DigestAuthenticationProvider.superDigest=",
)


def main():
    program, config = os.environ["KEEPRIGHT"], sys.argv[-1]
    name = os.path.basename(os.path.dirname(config))
    path = os.path.join(os.environ["SUITE_LOGS"], f"{name}.log")
    log = os.open(path, os.O_CREAT | os.O_APPEND | os.O_WRONLY)
    os.dup2(log, 1)
    os.dup2(log, 2)
    options = [option for option in sys.argv if option.startswith(OPTIONS)]
    options.append(f"-Dzookeeper.{CLIENT_THREADS}")
    os.execv(program, [program, "server", "--config", config, *options])


main()
