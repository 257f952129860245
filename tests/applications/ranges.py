"""Counts the bytes that Holdfast and MinIO move to serve small ranges. `make bench ARGS=ranges` runs this.

It needs the network namespace of `.ci/own-network`, because it counts all traffic on loopback. `holdfast` must be in
PATH, and TMPDIR on a disk.
"""

import argparse
import base64
import os
import random
import re
import socket
import struct
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path

from botocore.exceptions import ClientError
from harness.clients import client
from harness.nodes import ROOT_KEY, Nodes, fetch, io_counter
from harness.ports import free_ports
from harness.processes import Process, environment
from harness.raw import sign
from harness.waiting import TIMEOUT, until

KIB = 1 << 10
CONTENT = random.Random("content").randbytes(16 << 20)
RANGES = {"4 KiB": 4 * KIB, "64 KiB": 64 * KIB, "1 MiB": 1024 * KIB}
READS = 30
IDLE_SECONDS = 5
# The objects, and the arguments of their uploads.
OBJECTS = {"none": {}, "SSE-S3": {"ServerSideEncryption": "AES256"}}
FRAGMENTS = 3 * len(OBJECTS)
BUCKET = "ranges"
MASTER_KEY = base64.b64encode(os.urandom(32)).decode()
# The offset of `tcpi_bytes_received` in Linux's `struct tcp_info`.
BYTES_RECEIVED_AT = 128


@dataclass
class Store:
    folder: Path
    processes: list[Process]
    endpoints: list[tuple[str, int]]

    def s3(self) -> closing:
        return closing(client("http://{}:{}".format(*self.endpoints[0]), ROOT_KEY))

    def create_bucket(self) -> None:
        with self.s3() as s3:
            until("the bucket is created", lambda: s3.create_bucket(Bucket=BUCKET), tolerate=(ClientError,))

    def upload(self) -> None:
        with self.s3() as s3:
            for key, arguments in OBJECTS.items():
                s3.put_object(Bucket=BUCKET, Key=key, Body=CONTENT, **arguments)

    def data_files(self) -> list[Path]:
        """The files with the objects' fragments. Metadata and logs are in smaller ones, and MinIO has a trash."""
        paths = [path for path in self.folder.rglob("*") if ".minio.sys" not in path.parts]
        return [path for path in paths if path.stat().st_size >= len(CONTENT) // 2]

    def bytes_from_disk(self) -> int:
        return sum(io_counter(process, "read_bytes") for process in self.processes)


@contextmanager
def holdfast(folder: Path) -> Iterator[Store]:
    cluster = Nodes(folder, ENCRYPTION_KEYS=f"ranges:{MASTER_KEY}")
    cluster.until_whole()
    endpoints = [(node.address, cluster.ports["S3"]) for node in cluster.nodes]
    store = Store(folder, [node.process for node in cluster.nodes], endpoints)

    store.create_bucket()
    store.upload()
    cluster.until_whole()
    yield store
    cluster.stop()


@contextmanager
def minio(folder: Path, program: str) -> Iterator[Store]:
    """With three drives, MinIO stores two data fragments and one of parity."""
    host, ports = os.environ["MINIO_HOST"], free_ports(3)
    drives = [f"http://{host}:{port}{folder}/{port}" for port in ports]
    settings = {"ROOT_USER": ROOT_KEY[0], "ROOT_PASSWORD": ROOT_KEY[1], "KMS_SECRET_KEY": f"ranges:{MASTER_KEY}"}
    # With CI_CD, MinIO accepts folders of the root file system as drives.
    settings |= {"BROWSER": "off", "CI_CD": "1"}
    variables = environment(HOME=str(folder), **{f"MINIO_{name}": value for name, value in settings.items()})

    commands = {port: [program, "server", "--address", f"{host}:{port}", *drives] for port in ports}
    processes = [Process(command, variables, folder / f"{port}.log") for port, command in commands.items()]
    for process, port in zip(processes, ports, strict=True):
        # A server can be taken down for maintenance only if it reaches both other drives.
        process.until_ready(lambda port=port: fetch(host, port, "/minio/health/cluster?maintenance=true") == "")
    store = Store(folder, processes, [(host, port) for port in ports])

    def upload_to_all_drives() -> bool:
        """Soon after its start, MinIO may still leave out a drive."""
        store.upload()
        return len(store.data_files()) == FRAGMENTS

    store.create_bucket()
    until("MinIO stores all fragments", upload_to_all_drives, interval=2, tolerate=(FileNotFoundError,))
    yield store
    for process in processes:
        process.stop()


def evict(path: Path) -> None:
    """Drops a file from the page cache. Both stores have synced it."""
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def bytes_on_loopback() -> int:
    return int(re.search(r"lo: *(\d+)", Path("/proc/net/dev").read_text())[1])


def idle_bytes_per_second() -> float:
    """Heartbeats go on without requests."""
    before, began = bytes_on_loopback(), time.monotonic()
    time.sleep(IDLE_SECONDS)
    return (bytes_on_loopback() - before) / (time.monotonic() - began)


def read(endpoint: tuple[str, int], key: str, start: int, size: int) -> int:
    """Reads and verifies a range. Returns the size of the response with its headers."""
    target = f"/{BUCKET}/{key}"
    headers = {"host": "{}:{}".format(*endpoint), "x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
    headers["range"] = f"bytes={start}-{start + size - 1}"

    with closing(HTTPConnection(*endpoint, timeout=TIMEOUT)) as connection:
        connection.request("GET", target, headers=sign(ROOT_KEY, "GET", target, headers))
        response = connection.getresponse()
        assert response.read() == CONTENT[start : start + size], f"{headers['range']} gets {response.status}"

        info = connection.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
        return struct.unpack_from("Q", info, BYTES_RECEIVED_AT)[0]


def cost(store: Store, files: list[Path], key: str, size: int) -> tuple[float, float]:
    """The bytes from disk and between the nodes, for each byte of a range."""
    offsets = random.Random(size)
    disk, network, began = store.bytes_from_disk(), bytes_on_loopback(), time.monotonic()
    to_client = 0
    for number in range(READS):
        for path in files:
            evict(path)
        to_client += read(store.endpoints[number % 3], key, offsets.randrange(len(CONTENT) - size), size)
    disk, network = store.bytes_from_disk() - disk, bytes_on_loopback() - network
    idle = (time.monotonic() - began) * idle_bytes_per_second()

    assert disk >= READS * size, "the reads did not reach a disk; set TMPDIR to a folder on one"
    return disk / (READS * size), (network - to_client - idle) / (READS * size)


def costs(store: Store) -> dict[tuple[str, str], tuple[float, float]]:
    files = store.data_files()
    assert len(files) == FRAGMENTS, f"the objects are not stored with 2+1: {files}"
    return {(name, key): cost(store, files, key, size) for key in OBJECTS for name, size in RANGES.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("minio", help="MinIO's program")
    program = parser.parse_args().minio

    with tempfile.TemporaryDirectory() as folder, holdfast(Path(folder)) as store:
        ours = costs(store)
    with tempfile.TemporaryDirectory() as folder, minio(Path(folder), program) as store:
        theirs = costs(store)

    print("| Range | Encryption | From disk | From disk, MinIO | Between nodes | Between nodes, MinIO |")
    print("|---|---|--:|--:|--:|--:|")
    for row in ours:
        figures = [f"{figure:.1f}" for pair in zip(ours[row], theirs[row], strict=True) for figure in pair]
        print(f"| {' | '.join([*row, *figures])} |")


if __name__ == "__main__":
    main()
