"""Three nodes with erasure coding and TLS, behind HAProxy in TCP mode."""

import csv
import json
import re
import shutil
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from harness.clients import send
from harness.ports import free_port, free_ports
from harness.processes import Process, environment, run
from harness.waiting import NotYet, until

ROOT_KEY = "root-key", "the-secret-of-the-root-key"
ADMIN_TOKEN = "an-admin-token-for-tests"
# A node is killed once it has written this many bytes, while the application is connected to it.
KILL_AFTER_BYTES = 1 << 20


class Node:
    def __init__(self, name: str) -> None:
        self.name = name
        self.s3, self.admin, self.ops, self.console, self.peer = free_ports(5)
        self.process: Process | None = None

    def written_bytes(self) -> int:
        return int(re.search(r"wchar: (\d+)", Path(f"/proc/{self.process.pid}/io").read_text())[1])


class Cluster:
    """It is ready when the constructor returns. `host` is the host and port of its S3 endpoint."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nodes = [Node(f"n{number}") for number in (1, 2, 3)]
        self.port = free_port()
        self.host = f"localhost:{self.port}"
        self.ca = folder / "certs/ca.crt"
        self.admin_environment = environment(
            HOLDFAST_ADMIN=f"http://127.0.0.1:{self.nodes[0].admin}", HOLDFAST_ADMIN_TOKEN=ADMIN_TOKEN
        )

        run(["holdfast", "certs", "init", folder / "certs", "--name", "s3=localhost"], environment())
        for node in self.nodes:
            self._start(node)
        for node in self.nodes:
            self._until_ready(node)
        self.command("cluster", "erasure", "on", "--yes")
        self.balancer = self._start_balancer()
        self.until_whole()

    def stop(self) -> None:
        self.balancer.stop()
        for node in self.nodes:
            node.process.stop()

    def command(self, *arguments: str) -> dict:
        return json.loads(run(["holdfast", *arguments, "-o", "json"], self.admin_environment).stdout)

    def until_whole(self) -> dict:
        """Waits until all nodes serve and every large object is coded. Returns the state of the storage."""

        def settled_storage() -> dict:
            storage = self.command("cluster", "erasure")
            states = [server["status"] for server in self._servers().values()]
            if not storage["settled"] or storage["code"] != "2+1" or states != ["UP"] * 3:
                raise NotYet(f"{storage}, {states}")
            return storage

        return until("the cluster is whole", settled_storage, 240, interval=1)

    @contextmanager
    def losing_a_node(self) -> Iterator[None]:
        """Kills a node in the middle of the writes of the block. The node stays down until `heal`."""
        before = {node: node.written_bytes() for node in self.nodes}
        has_ended = threading.Event()

        def kill_a_busy_node() -> bool:
            while not has_ended.wait(0.01):
                servers = self._servers()
                for node in self.nodes:
                    has_clients = int(servers[node.name]["scur"]) > 0
                    if has_clients and node.written_bytes() - before[node] >= KILL_AFTER_BYTES:
                        node.process.stop()
                        return not has_ended.is_set()
            return False

        with ThreadPoolExecutor(1) as pool:
            has_killed = pool.submit(kill_a_busy_node)
            try:
                yield
            finally:
                has_ended.set()
        assert has_killed.result(), "the writes ended before a node was killed"

    def heal(self) -> None:
        for node in self.nodes:
            if node.process.poll() is not None:
                assert node.process.returncode == -9, f"{node.name} has crashed:\n{node.process.output()[-3000:]}"
                self._start(node)
                self._until_ready(node)
        self.until_whole()

    def _start(self, node: Node) -> None:
        listeners = {"S3": node.s3, "ADMIN": node.admin, "OPS": node.ops, "CONSOLE": node.console, "PEER": node.peer}
        settings = {f"{name}_LISTEN": f"127.0.0.1:{port}" for name, port in listeners.items()} | {
            "NAME": node.name,
            "DATA": str(self.folder / node.name),
            "PEERS": ",".join(f"{peer.name}=127.0.0.1:{peer.peer}" for peer in self.nodes),
            "CLUSTER_SECRET": "a-cluster-secret-for-the-applications",
            "ADMIN_TOKEN": ADMIN_TOKEN,
            "ROOT_ACCESS_KEY": ROOT_KEY[0],
            "ROOT_SECRET_KEY": ROOT_KEY[1],
            "TLS_CERT": str(self.folder / "certs/s3.crt"),
            "TLS_KEY": str(self.folder / "certs/s3.key"),
            "TLS_PLAIN": "admin,ops",
            "ERASURE_DELAY": "0",
        }
        variables = environment(**{f"HOLDFAST_{name}": value for name, value in settings.items()})
        node.process = Process(["holdfast", "server"], variables, self.folder / f"{node.name}.log")

    def _until_ready(self, node: Node) -> None:
        node.process.until_ready(lambda: send(node.ops, "GET", "/health/ready").status == 200)

    def _start_balancer(self) -> Process:
        servers = [f"server {node.name} 127.0.0.1:{node.s3} check port {node.ops} inter 500" for node in self.nodes]
        lines = [
            "global",
            f"stats socket {self.folder / 'haproxy.sock'}",
            "maxconn 500",
            "listen s3",
            f"bind 127.0.0.1:{self.port}",
            "mode tcp",
            "option redispatch 1",
            "option httpchk GET /health/ready",
            "timeout connect 5s",
            "timeout check 10s",
            "timeout client 2m",
            "timeout server 2m",
            *servers,
        ]
        config = self.folder / "haproxy.cfg"
        config.write_text("\n".join(lines) + "\n")

        program = shutil.which("haproxy") or "/usr/sbin/haproxy"
        balancer = Process([program, "-db", "-f", config], environment(), self.folder / "haproxy.log")
        balancer.until_ready(self._servers)
        return balancer

    def _servers(self) -> dict[str, dict[str, str]]:
        """HAProxy's statistics of each node."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self.folder / "haproxy.sock"))
            connection.sendall(b"show stat -1 4 -1\n")
            with connection.makefile() as response:
                return {row["svname"]: row for row in csv.DictReader(response)}
