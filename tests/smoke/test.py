"""The first verdict of `make test`: the AWS CLI stores and reads objects on three nodes while their leader is killed.

It takes the path of the program, and needs nothing else compiled. The CLI sends each request once.
"""

import json
import os
import secrets
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path
from typing import Any

from harness.ports import free_ports
from harness.processes import Process, environment, run
from harness.waiting import TIMEOUT, until

NODES = ("n1", "n2", "n3")
LISTENERS = ("s3", "admin", "ops", "peer", "console")
ROOT_GROUP = 0
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# An object that is stored in the index, one in a file of its own, and a multipart upload.
SIZES = {"small": 321, "medium": 300_007, "multipart": 9_000_011}


class Cluster:
    def __init__(self, binary: Path, folder: Path) -> None:
        self.binary = binary
        self.folder = folder
        self.secret = secrets.token_hex(16)
        self.ports = {node: dict(zip(LISTENERS, free_ports(len(LISTENERS)), strict=True)) for node in NODES}
        self.processes: dict[str, Process] = {}
        self.settings = environment(
            HOLDFAST_PEERS=",".join(f"{node}={self.address(node, 'peer')}" for node in NODES),
            HOLDFAST_CLUSTER_SECRET=secrets.token_hex(16),
            # With one shard, the killed node is the leader of every object.
            HOLDFAST_SHARDS="1",
            HOLDFAST_ROOT_ACCESS_KEY="root",
            HOLDFAST_ROOT_SECRET_KEY=self.secret,
        )

    def address(self, node: str, listener: str) -> str:
        return f"127.0.0.1:{self.ports[node][listener]}"

    def start(self, node: str) -> None:
        listeners = [f"--{listener}-listen={self.address(node, listener)}" for listener in LISTENERS]
        command = [self.binary, "server", "--name", node, "--data", self.folder / node, *listeners]
        self.processes[node] = Process(command, self.settings, self.folder / f"{node}.log")

    def status(self, node: str) -> dict[str, Any] | None:
        """The cluster as this node sees it, if it responds. A warning such as a fairly full disk is no failure."""
        env = self.settings | {"HOLDFAST_ADMIN": f"http://{self.address(node, 'admin')}"}
        command = [self.binary, "cluster", "status", "-o", "json"]
        done = subprocess.run(command, env=env, capture_output=True, timeout=TIMEOUT)
        return json.loads(done.stdout) if done.stdout else None

    def until_ready(self, node: str) -> None:
        url = f"http://{self.address(node, 'ops')}/health/ready"
        self.processes[node].until_ready(lambda: DIRECT.open(url, timeout=TIMEOUT).status == 200)

    def leader_of_objects(self) -> str | None:
        status = self.status(NODES[0])
        if not status:
            return None

        names = {node["id"]: node["name"] for node in status["nodes"]}
        [shard] = [group for group in status["groups"] if group["id"] != ROOT_GROUP]
        return names.get(shard["leader"])

    def aws(self, node: str, *arguments: str | Path) -> str:
        env = environment(
            AWS_ACCESS_KEY_ID="root",
            AWS_SECRET_ACCESS_KEY=self.secret,
            AWS_DEFAULT_REGION="us-east-1",
            AWS_CONFIG_FILE=os.devnull,
            AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        )
        return run(["aws", "--endpoint-url", f"http://{self.address(node, 's3')}", "s3", *arguments], env).stdout


def upload(cluster: Cluster, node: str, prefix: str) -> dict[str, bytes]:
    objects = {f"{prefix}-{name}": os.urandom(size) for name, size in SIZES.items()}
    folder = Path(tempfile.mkdtemp(dir=cluster.folder))
    for key, body in objects.items():
        (folder / key).write_bytes(body)

    cluster.aws(node, "cp", "--recursive", folder, "s3://smoke/")
    return objects


def verify(cluster: Cluster, node: str, objects: dict[str, bytes]) -> None:
    folder = Path(tempfile.mkdtemp(dir=cluster.folder))
    cluster.aws(node, "cp", "--recursive", "s3://smoke/", folder)

    downloaded = {file.name: file.read_bytes() for file in folder.iterdir()}
    wrong = [key for key in objects | downloaded if objects.get(key) != downloaded.get(key)]
    assert not wrong, f"{node} does not return these objects as they were uploaded: {wrong}"


def kill_the_leader(cluster: Cluster) -> None:
    for node in NODES:
        cluster.start(node)
    for node in NODES:
        cluster.until_ready(node)

    cluster.aws(NODES[0], "mb", "s3://smoke")
    objects = upload(cluster, NODES[0], "before")
    print(f"ok: three nodes stored {len(objects)} objects from `aws s3 cp`", flush=True)

    leader = until("the shard has a leader", cluster.leader_of_objects)
    cluster.processes[leader].stop()
    writer, reader = (node for node in NODES if node != leader)
    objects |= upload(cluster, writer, "after")
    verify(cluster, reader, objects)
    print(f"ok: with the leader {leader} killed, {writer} accepted uploads and {reader} served them", flush=True)

    cluster.start(leader)
    cluster.until_ready(leader)
    verify(cluster, leader, objects)
    print(f"ok: {leader} restarted and served all {len(objects)} objects", flush=True)


def main(binary: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(binary, Path(folder))
        try:
            kill_the_leader(cluster)
        except Exception:
            for node, process in cluster.processes.items():
                print(f"The log of {node} ends with:\n{process.output()[-2000:]}", file=sys.stderr)
            raise
        finally:
            for process in cluster.processes.values():
                process.stop()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
