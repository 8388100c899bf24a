"""Runs a client program against three servers, with their connect string in the variable HOSTS.

The program controls the test through its output. `KILL <session id>` kills the server of that
session. `KILL leader` restarts any killed servers and then kills the leader. Lines that start with
a dash describe its progress, and `PASSED` ends the test."""

import sys

from program import Program, with_servers


def session(servers):
    program = Program(sys.argv[2:], {"HOSTS": servers.hosts})
    try:
        while not (output := program.expect(r"^(?:KILL (?:0x([0-9a-f]+)|(leader))|- (.*)|(PASSED))$")).group(4):
            if output.group(1):
                servers.kill_server_of(int(output.group(1), 16))
            elif output.group(2):
                servers.kill_leader()
            else:
                print(f"  {output.group(3)}", flush=True)
    finally:
        program.end()


with_servers(sys.argv[1], session)
