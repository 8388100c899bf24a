"""Checks that three servers have a leader in every connectivity graph that allows one."""

import itertools
import time

import pytest

from harness.network import IDS, Network, Server, Writer, whole

# Each bit of a graph's number cuts one of these links in one direction.
PAIRS = list(itertools.permutations(IDS, 2))
# These graphs include no failure, each server as the only link between the others, and a leader
# that cannot receive, cannot send, or is isolated.
TYPICAL = [0, 5, 18, 40, 10, 48, 58, 8, 14, 42, 50, 63]


def can_be_led(cuts):
    """Return whether two servers can reach each other in both directions, which is a quorum."""
    return any(
        not {(one, other), (other, one)} & cuts for one, other in itertools.combinations(IDS, 2)
    )


def longest_gap(writers, since, window):
    """Return the longest pause between acknowledged writes in the window after `since`."""
    time.sleep(max(0, since + window - time.monotonic()))
    done = [
        done
        for writer in writers
        for done in writer.acknowledged[-20_000:]
        if since < done < since + window
    ]
    times = [since, *sorted(done), since + window]
    return max(after - before for before, after in itertools.pairwise(times))


@pytest.mark.timing
@pytest.mark.namespaces
@pytest.mark.parametrize(
    "graphs", [pytest.param(TYPICAL, marks=pytest.mark.quick), range(64)], ids=["typical", "all"]
)
def test_only_a_quorum_has_a_leader_and_its_writes_resume(keepright, tmp_path, options, graphs):
    wrong = []
    times = []
    network = Network(IDS)
    servers = [Server(sid, keepright, network, tmp_path) for sid in IDS]
    whole(servers)
    writers = [Writer(server) for server in servers]
    for writer in writers:
        writer.start()
    for graph in graphs:
        cuts = {pair for location, pair in enumerate(PAIRS) if graph >> location & 1}
        leader = whole(servers)
        network.cut(cuts)
        since = time.monotonic()
        output = f"lost {' '.join(f'{one}>{other}' for one, other in sorted(cuts)) or 'nothing'}, led by {leader}:"
        if can_be_led(cuts):
            gap = longest_gap(writers, since, options.longest_pause + 1.5)
            times.append(gap)
            is_right = gap < options.longest_pause
            output += f" {gap:.2f} s without a write"
        else:
            time.sleep(2)
            leaders = [server.sid for server in servers if server.mode() == "leader"]
            is_right = not leaders
            output += f" led by {leaders}" if leaders else " no leader"
        print(("ok: " if is_right else "WRONG: ") + output)
        if not is_right:
            wrong.append(output)
        network.cut(set())
    times.sort()
    print(f"time without a write: median {times[len(times) // 2]:.2f} s, at most {times[-1]:.2f} s")
    assert not wrong
