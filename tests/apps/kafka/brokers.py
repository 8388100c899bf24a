"""Runs two Kafka brokers, and kills the keepright leader while a client creates topics and produces
records. The brokers must keep their registrations, their connections and their controller. At the
end, the controller stops, which shows that the other broker's watches have survived."""

import json
import os
import sys
import time

from ensemble import free_ports
from kazoo.exceptions import NoNodeError
from program import Program, eventually, with_servers
from survivors import START_LIMIT, Survivors

TRAFFIC = os.path.join(os.path.dirname(os.path.abspath(__file__)), "Traffic.java")
JAVA = ["java", "-XX:+UseSerialGC", "-Xmx512m"]
# A Java client reconnects within two seconds, so Kafka would have reacted within this time.
OBSERVATION_S = 3


class Plain:
    """An installation without security. `secure.py` has the other kind."""

    def broker_settings(self, survivors):
        return {"zookeeper.connect": survivors.hosts}

    def java_options(self, number):
        return []

    def check(self, survivors):
        pass


def start_broker(survivors, installation, number, port):
    home = os.path.join(survivors.servers.dir, f"kafka-{number}")
    settings = {
        "broker.id": number,
        "listeners": f"PLAINTEXT://127.0.0.1:{port}",
        "log.dirs": home,
        **installation.broker_settings(survivors),
        "auto.create.topics.enable": "false",
        "log.cleaner.enable": "false",
    }
    with open(f"{home}.properties", "w") as file:
        file.writelines(f"{key}={value}\n" for key, value in settings.items())
    options = ["-Dlog4j2.level=INFO", *installation.java_options(number)]
    command = [*JAVA, *options, "kafka.Kafka", f"{home}.properties"]
    return survivors.spawn(command, f"{home}.log")


def controller(survivors):
    """Return the id of the broker that is the controller, or None."""
    try:
        return json.loads(survivors.client.retry(survivors.client.get, "/controller")[0])["brokerid"]
    except NoNodeError:
        return None


def check_contents(survivors, traffic):
    """Check that Kafka has each acknowledged topic and record."""
    topics, records = traffic.ask("check", r"^checked (\d+) topics and (\d+) records$").groups()
    expected = sorted(["records", *(f"topic-{number}" for number in range(int(topics)))])
    found = survivors.children("/brokers/topics")
    assert found == expected, f"{topics} topics were created, but the znodes are {found}"
    print(f"  all {topics} topics exist, and all {records} records were read once", flush=True)


def brokers(servers, installation=Plain()):
    with Survivors(servers) as survivors:
        ports = dict(zip([1, 2], free_ports(2)))
        processes = {
            number: start_broker(survivors, installation, number, port)
            for number, port in ports.items()
        }

        def are_registered():
            assert all(process.poll() is None for process in processes.values()), "a broker exited"
            return survivors.children("/brokers/ids") == ["1", "2"]

        eventually(are_registered, "both brokers are registered", START_LIMIT)
        traffic = Program([*JAVA, TRAFFIC, ",".join(f"127.0.0.1:{port}" for port in ports.values())])
        survivors.callback(traffic.end)
        traffic.expect("^ready$", START_LIMIT)
        first = controller(survivors)
        print(f"  two brokers are registered, and broker {first} is the controller", flush=True)
        with survivors.unchanged(["/brokers/ids/1", "/brokers/ids/2", "/controller"]):
            traffic.ask("start", "^started$")
            survivors.kill_leader()
            time.sleep(OBSERVATION_S)
            check_contents(survivors, traffic)
        print("  the registrations, the connections and the controller are unchanged", flush=True)
        installation.check(survivors)

        processes[first].terminate()
        processes.pop(first).wait(START_LIMIT)
        eventually(lambda: controller(survivors) in processes, "the other broker is the controller")
        print("  the controller stops, and the other broker replaces it", flush=True)
        traffic.ask("start", "^started$")
        check_contents(survivors, traffic)


if __name__ == "__main__":
    with_servers(sys.argv[1], brokers)
