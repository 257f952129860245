"""Holdfast on the machines of the lab, with one service and one configuration file for each."""

import json
import urllib.request

from harness.processes import environment, run
from harness.waiting import NotYet
from harness.lab import seconds_until

ROOT = ("machines-root", "machines-root-secret-key")
TOKEN = "machines-admin-token-0123456789"
ENV = environment(
    HOLDFAST_ROOT_ACCESS_KEY=ROOT[0],
    HOLDFAST_ROOT_SECRET_KEY=ROOT[1],
    HOLDFAST_CLUSTER_SECRET="machines-cluster-secret-0123456789abcdef",
    HOLDFAST_ADMIN_TOKEN=TOKEN,
)
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Cluster:
    def __init__(self, binary, machines, **settings):
        self.binary, self.machines, self.settings = binary, machines, settings
        for machine in machines:
            self.start(machine)

    def start(self, machine):
        settings = {
            "name": machine.name,
            "peers": [f"{peer.name}={peer.address}:9003" for peer in self.machines],
            "disks": [str(disk.path) for disk in machine.disks],
            "replicas": 6,
            # All 28 processes share the cores of one computer.
            "threads": 1,
            "heartbeat_ms": 500,
            "election_min_ms": 2000,
            "election_max_ms": 3000,
            "s3_listen": f"{machine.address}:9000",
            "admin_listen": f"{machine.address}:9001",
            "ops_listen": f"{machine.address}:9002",
            **self.settings,
        }
        file = machine.folder / "holdfast.toml"
        file.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items()))
        machine.start([self.binary, "server", "--config", file], ENV)

    def running(self):
        machines = [machine for machine in self.machines if machine.process is not None]
        for machine in machines:
            assert machine.process.poll() is None, f"the service on {machine.name} has exited"
        return machines

    def command(self, *words):
        env = {"HOLDFAST_ADMIN": f"http://{self.running()[0].address}:9001", "HOLDFAST_ADMIN_TOKEN": TOKEN}
        return run([self.binary, *words], env, within=600).stdout

    def status(self):
        url = f"http://{self.running()[0].address}:9001/v1/cluster"
        with DIRECT.open(urllib.request.Request(url, headers={"Authorization": f"Bearer {TOKEN}"}), timeout=20) as reply:
            return json.load(reply)

    def until(self, what, seconds, condition):
        """Waits until the status satisfies `condition`, and returns the seconds that this took."""

        def probe():
            status = self.status()
            if not condition(status):
                raise NotYet(f"problems: {status['problems'][:6]}, doing: {status['doing'][:6]}")
            return True

        return seconds_until(what, probe, seconds)


def is_whole(status):
    """Whether every group has six live voters that lack nothing, of which at most two share a machine."""
    machines = {node["id"]: node["name"].split("-")[0] for node in status["nodes"] if node["alive"]}

    def group_is_whole(group):
        whole = {member["node"] for member in group["members"] if member["missing_blobs"] == 0}
        homes = [machines[voter] for voter in group["voters"] if voter in machines and voter in whole]
        return group["leader"] is not None and len(homes) == len(group["voters"]) == 6 and max(map(homes.count, homes)) <= 2

    return bool(status["groups"]) and all(map(group_is_whole, status["groups"]))


def is_ok(status):
    return status["health"] == "ok" and is_whole(status)


def is_coded(status):
    storage = status.get("storage") or {}
    return storage.get("code") == "4+2" and storage["settled"]
