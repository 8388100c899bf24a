"""A test network: one namespace per server, and a router that can drop traffic in either direction.

The router is the namespace in which this script runs. All namespaces end with the process.
"""

import subprocess


def run(*words, text=None):
    subprocess.run(words, check=True, input=text, text=True, stdout=subprocess.DEVNULL)


def new_namespace():
    """Start a process that keeps a new network namespace alive, and wait until it has entered it.

    A device that is given to the process any earlier ends up in the router's namespace.
    """
    holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep 86400"], stdout=subprocess.PIPE)
    if not holder.stdout.readline():
        raise RuntimeError("could not create a network namespace")
    return holder


class Network:
    def __init__(self, ids):
        run("ip", "link", "set", "lo", "up")
        with open("/proc/sys/net/ipv4/ip_forward", "w") as file:
            file.write("1")
        self.holders = {sid: new_namespace() for sid in ids}
        self.cuts = set()
        for sid, holder in self.holders.items():
            self.join(sid, holder.pid)

    def join(self, sid, pid):
        run("ip", "link", "add", f"to{sid}", "type", "veth", "peer", "name", "eth0", "netns", str(pid))
        run("ip", "addr", "add", f"10.77.{sid}.254/24", "dev", f"to{sid}")
        run("ip", "link", "set", f"to{sid}", "up")
        for words in (
            ["link", "set", "lo", "up"],
            ["addr", "add", f"{self.address(sid)}/24", "dev", "eth0"],
            ["link", "set", "eth0", "up"],
            ["route", "add", "default", "via", f"10.77.{sid}.254"],
        ):
            run(*self.inside(sid), "ip", *words)

    def address(self, sid):
        return f"10.77.{sid}.1"

    def inside(self, sid):
        """Return the command prefix that runs a program on a server's host."""
        return ["nsenter", "--net", f"--target={self.holders[sid].pid}"]

    def cut(self, cuts):
        """Drop the traffic for exactly these (sender, receiver) pairs."""

        def rule(verb, pair):
            source, target = (self.address(sid) for sid in pair)
            return f"rule {verb} from {source} to {target} blackhole\n"

        lines = [rule("del", pair) for pair in self.cuts - cuts] + [rule("add", pair) for pair in cuts - self.cuts]
        self.cuts = set(cuts)
        run("ip", "-batch", "-", text="".join(lines))

    def end(self):
        for holder in self.holders.values():
            holder.kill()
            holder.wait()
