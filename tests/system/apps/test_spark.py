"""Runs two Spark masters that store their state and elect their leader in keepright, one worker and
a job. It kills the keepright leader and then the active master. Each time the other master becomes
active, and the job completes."""

import json
import os
import subprocess
import time
import urllib.request

from harness import packages
from harness.ensemble import free_ports
from harness.process import Program

JOB = os.path.join(os.path.dirname(os.path.abspath(__file__)), "spark_job.py")
LIMIT = 600  # Java and Spark start several times, and a busy machine takes minutes for each.


class Master:
    """A Spark master that is restarted whenever it exits."""

    def __init__(self, servers, number):
        self.port, self.web = free_ports(2)
        self.log = os.path.join(servers.dir, f"master-{number}.log")
        recovery = {
            "recoveryMode": "ZOOKEEPER",
            "zookeeper.url": servers.hosts,
            "zookeeper.dir": "/spark",
        }
        self.options = " ".join(f"-Dspark.deploy.{key}={value}" for key, value in recovery.items())
        self.start()

    def start(self):
        address = ["--host", "127.0.0.1", "--port", str(self.port), "--webui-port", str(self.web)]
        self.process = spark_class(
            "org.apache.spark.deploy.master.Master",
            *address,
            log=self.log,
            SPARK_DAEMON_JAVA_OPTS=self.options,
        )

    def state(self):
        """Return ALIVE, RECOVERING or STANDBY. Restarts the master if it has exited."""
        if self.process.poll() is not None:
            self.start()
        try:
            with urllib.request.urlopen(
                f"http://127.0.0.1:{self.web}/json/", timeout=10
            ) as response:
                return json.load(response)["status"]
        except OSError:
            return None


def spark_class(name, *arguments, log, **environment):
    home = packages.site_packages("spark") / "pyspark"
    environment = {
        **os.environ,
        "SPARK_HOME": home,
        "SPARK_LOCAL_IP": "127.0.0.1",
        "SPARK_DAEMON_MEMORY": "512m",
        **environment,
    }
    with open(log, "ab") as file:
        command = [os.path.join(home, "bin", "spark-class"), name, *arguments]
        return subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file
        )


def leading(masters):
    """Wait until one master is active and the other is on standby, and return the active one."""
    deadline = time.monotonic() + LIMIT
    while sorted(map(str, states := [master.state() for master in masters])) != [
        "ALIVE",
        "STANDBY",
    ]:
        assert time.monotonic() < deadline, f"the masters are {states}"
        time.sleep(0.5)
    return masters[states.index("ALIVE")]


def test_standby(servers):
    packages.debian("java")
    python = packages.python("spark") / "python"
    masters = [Master(servers, number) for number in range(2)]
    url = "spark://" + ",".join(f"127.0.0.1:{master.port}" for master in masters)
    processes, job = [], None
    try:
        print(f"  master {masters.index(leading(masters))} leads")
        worker = [
            "--host",
            "127.0.0.1",
            "--cores",
            "2",
            "--memory",
            "1g",
            "--work-dir",
            os.path.join(servers.dir, "work"),
            url,
        ]
        processes.append(
            spark_class(
                "org.apache.spark.deploy.worker.Worker",
                *worker,
                log=os.path.join(servers.dir, "worker.log"),
            )
        )
        job = Program([python, JOB, url], {"SPARK_LOCAL_IP": "127.0.0.1", "PYSPARK_PYTHON": python})
        job.expect("^the job runs$", LIMIT)
        servers.kill_leader()
        # By design, a master exits when it loses its connection.
        print(f"  master {masters.index(leading(masters))} leads")
        leader = leading(masters)
        leader.process.kill()
        leader.process.wait(10)
        print(f"  master {masters.index(leader)} is killed")
        assert leading(masters) != leader, "the master that was killed leads again"
        job.send_line("end")
        print(f"  the job ends: {job.expect('^the sum is .*$', LIMIT).group()}")
        again = Program(
            [python, JOB, url], {"SPARK_LOCAL_IP": "127.0.0.1", "PYSPARK_PYTHON": python}
        )
        job.end()
        job = again
        job.send_line("end")
        print(f"  another one as well: {job.expect('^the sum is .*$', LIMIT).group()}")
    finally:
        if job:
            job.end()
        for process in [*processes, *(master.process for master in masters)]:
            process.kill()
            process.wait(10)
