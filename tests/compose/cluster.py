"""The cluster of docker-compose.yml: what happens to it, while clients write and read."""

import functools
import json
import os
import statistics
import time
import urllib.request

from clients import BUCKET, Clients, connect
from engine import docker, run, until
from harness.processes import NO_RETRIES

# Longest time without a write, whatever happens, in seconds and in usual writes: elections and starts are made of steps that take
# longer on a machine where writes do.
GAP = (2.5, 10)
# How long a replica is away: longer than the others need to do without it.
OUTAGE = 3.0
REPLICAS = ["replica-1", "replica-2", "replica-3"]
GATEWAYS = 2


class Cluster:
    """The steps, in their order."""

    def __init__(self, compose, port, keys, directory):
        self.compose, self.directory = compose, directory
        self.endpoint, self.keys = f"http://127.0.0.1:{port}", keys
        self.connect = functools.partial(connect, self.endpoint, *keys)

    def status(self):
        """What the first replica that can be asked says of the cluster."""
        for name in REPLICAS:
            said = docker("exec", self.compose.container(name), "/usr/bin/holdfast", "cluster", "status", "-o", "json", fails=None)
            if said.startswith("{"):
                return json.loads(said)
        raise AssertionError(said)

    def well(self):
        """Until all copies are where they should be: only then may the next one fail."""
        until("the cluster is well", lambda: self.status()["health"] == "ok")

    def leader(self):
        """The service that leads most groups."""
        found = self.status()
        leads = [group["leader"] for group in found["groups"]]
        return max(found["nodes"], key=lambda node: leads.count(node["id"]))["name"]

    def objects(self):
        """Key, checksum and size of each. None where it cannot be said."""
        try:
            pages = self.connect().get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
            return [(found["Key"], found["ETag"], found["Size"]) for page in pages for found in page.get("Contents", [])]
        except Exception:  # Not there yet, in any way.
            return None

    def judge(self, clients):
        (gap, during), usual = clients.gap, statistics.median(clients.durations or [0])
        figures = (f"{clients.counts['PUT']} PUT of {usual * 1000:.0f} ms (p50), {clients.counts['GET']} GET, {len(clients.failures)} failed; "
                   f"longest time without a write {gap:.2f} s ({during})")
        assert min(clients.counts["PUT"], clients.counts["GET"]) > 20, f"the clients hardly asked for anything: {figures}"
        assert not clients.failures, "\n".join([figures, *clients.failures[:10]])
        assert gap < GAP[0] + GAP[1] * usual, figures
        lost = clients.lost()
        assert not lost, f"{len(lost)} of {len(clients.acknowledged)} lost: {lost[:10]}"
        return f"{figures}; 0 of {len(clients.acknowledged)} lost"

    def up(self):
        """`up`, and a file there and back with the AWS CLI."""
        self.compose.up()
        until("the bucket is there", lambda: self.objects() == [])
        access, secret = self.keys
        env = {"AWS_ENDPOINT_URL": self.endpoint, "AWS_ACCESS_KEY_ID": access, "AWS_SECRET_ACCESS_KEY": secret, "AWS_REGION": "us-east-1"}
        env |= NO_RETRIES
        sent, back = self.directory / "sent", self.directory / "back"
        sent.write_bytes(os.urandom(20_000_000))
        run("aws", "s3", "cp", str(sent), f"s3://{BUCKET}/a/b", env=env)
        run("aws", "s3", "cp", f"s3://{BUCKET}/a/b", str(back), env=env)
        assert sent.read_bytes() == back.read_bytes()
        until("the console answers", self.console)

    def console(self):
        """Whether its page comes through the balancer."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{os.environ['HOLDFAST_CONSOLE_PORT']}", timeout=5) as page:
                return b"<title>Holdfast" in page.read()
        except OSError:
            return False

    def faults(self):
        """Replicas are killed, paused, cut off and recreated."""
        self.well()
        with Clients(self.connect, "faults") as clients:
            victim = self.leader()
            clients.during = f"{victim}, which led, was killed"
            self.compose("kill", victim)
            time.sleep(OUTAGE)
            self.compose("start", victim)
            self.well()
            victim = self.leader()
            clients.during = f"{victim} was paused"
            # As `docker pause` does, which gives up on a process that waits for a busy disk.
            docker("kill", "--signal", "STOP", self.compose.container(victim))
            time.sleep(OUTAGE)
            docker("kill", "--signal", "CONT", self.compose.container(victim))
            self.well()
            victim, network = self.leader(), f"{self.compose.project}_peers"
            clients.during = f"{victim} was cut off"
            docker("network", "disconnect", network, self.compose.container(victim))
            time.sleep(OUTAGE)
            docker("network", "connect", "--alias", victim, network, self.compose.container(victim))
            self.well()
            for victim in REPLICAS:
                clients.during = f"{victim} was recreated"
                self.compose.up("--no-deps", "--force-recreate", victim)
                self.well()
        return self.judge(clients)

    def gateways(self):
        """Gateways come, go, are replaced and restart all at once."""
        def scale(count, *more):
            self.compose.up("--no-deps", "--scale", f"gateway={count}", *more, "gateway")
        with Clients(self.connect, "gateways") as clients:
            clients.during = "gateways were added"
            scale(GATEWAYS + 2, "--no-recreate")
            time.sleep(2)
            clients.during = "gateways were taken away"
            scale(1, "--no-recreate")
            clients.during = "one was added"
            scale(GATEWAYS, "--no-recreate")
            time.sleep(2)
            clients.during = "all gateways restarted"
            self.compose("restart", "gateway")
            # The first process of a container hears no signal before its program has begun.
            for started in self.compose("ps", "--quiet", "gateway").split():
                until("the gateway is ready", lambda: "" == docker("exec", started, "/usr/bin/holdfast", "health"))
            clients.during = "all gateways were replaced"
            scale(GATEWAYS, "--force-recreate")
            time.sleep(2)
        return self.judge(clients)

    def again(self):
        """`down` and `up`: everything is there. Then a cold start with two of three."""
        before = self.objects()
        assert len(before) > 100, before
        for services in [[], ["replica-1", "replica-3", "gateway", "balancer"]]:
            self.compose("down", "--timeout", "50")
            self.compose.up(*services)
            until("everything is there", lambda: self.objects() == before)
        self.compose.up()
        self.well()
        return f"{len(before)} objects"

    def redis(self):
        """Every replica's index moves into a Redis, and one of these dies."""
        redis = {"HOLDFAST_REDIS": "yes"}
        self.compose("--profile", "redis", "up", "--detach", "--no-build", "--pull", "never", env=redis)
        self.well()
        with Clients(self.connect, "redis") as clients:
            time.sleep(2)
            clients.during = "a Redis was killed"
            self.compose("--profile", "redis", "kill", "redis-1", env=redis)
            time.sleep(OUTAGE)
            self.compose("--profile", "redis", "start", "redis-1", env=redis)
            self.well()
        return self.judge(clients)

    def others(self):
        """Prometheus finds all processes, and Grafana answers."""
        self.compose("--profile", "observability", "up", "--detach", "--no-build", "--pull", "never", "prometheus", "grafana")
        targets = "http://127.0.0.1:9090/api/v1/targets?state=active"

        def found():
            answer = json.loads(run("curl", "--silent", "--fail", "--max-time", "5", targets))
            return sum(target["health"] == "up" for target in answer["data"]["activeTargets"]) >= len(REPLICAS) + GATEWAYS
        until("Prometheus reads three replicas and two gateways", found)
        until("Grafana answers", lambda: run("curl", "--silent", "--fail", "http://127.0.0.1:3000/api/health"))

    def stop(self):
        """Every container ends by itself with 0 when it is told to."""
        self.compose("stop", "--timeout", "50")
        for service in [*REPLICAS, "gateway"]:
            code = docker("inspect", "--format", "{{.State.ExitCode}}", self.compose.container(service)).strip()
            assert code == "0", f"{service} ended with {code}"
