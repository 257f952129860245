"""Holdfast or MinIO with default settings, on machines that each have one disk with a throttle."""

import abc
import contextlib
import itertools
import json
import os
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness.lab import MIB, Machine
from harness.processes import Command, Environment, environment, run
from harness.waiting import NotYet, until
from load import BUCKET, KIB, OK, ROOT, S3_PORT, Request, send_all, uploads
from throttle import Throttle, starving

Status = dict[str, Any]

DISK_SIZE = 16_384 * MIB
TOKEN = "overload-admin-token-0123456789"
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))
MACHINE_NUMBERS = itertools.count(1)


class Store(abc.ABC):
    """Three new machines. While `running`, they serve the bucket, which has the objects `samples`."""

    env: Environment

    def __init__(self, binary: Path, folder: Path) -> None:
        self.binary = binary
        self.machines = [Machine(next(MACHINE_NUMBERS), folder) for _ in range(3)]
        self.addresses = [machine.address for machine in self.machines]
        self.throttles: dict[Machine, Throttle] = {}
        self.samples: list[str] = []

    @abc.abstractmethod
    def server_arguments(self, machine: Machine) -> Command: ...

    @abc.abstractmethod
    def until_ready(self) -> None: ...

    @contextlib.contextmanager
    def running(self, *, starved: bool = False) -> Iterator[None]:
        with contextlib.ExitStack() as cleanup:
            for machine in self.machines:
                machine.equip("disk", 1, DISK_SIZE)
                cleanup.callback(machine.disks[0].remove)

            for machine in self.machines:
                throttle = self.throttles[machine] = Throttle(machine.disks[0])
                cleanup.callback(throttle.remove)
                machine.start([*throttle.inside(), self.binary, *self.server_arguments(machine)], self.env)
                cleanup.callback(machine.cut_power)
                # A killed process still waits for its throttled writes.
                cleanup.callback(throttle.limit)

            if starved:
                cleanup.enter_context(starving([machine.process for machine in self.machines]))

            self.until_ready()
            self._fill(1 if starved else 4)
            yield

            for machine in self.machines:
                assert machine.process is None or machine.process.poll() is None, machine.process.output()[-3000:]

    def limit(self, iops: int | None = None, bytes_per_second: int | None = None) -> None:
        for throttle in self.throttles.values():
            throttle.limit(iops, bytes_per_second)

    def limit_cpu(self, cores: float) -> None:
        for machine, throttle in self.throttles.items():
            throttle.limit_cpu(machine.process, cores)

    def forget_cached_files(self) -> None:
        """Removes the synced files of these machines from the kernel's cache."""
        for machine in self.machines:
            for path in (machine.disks[0].path / "data").rglob("*"):
                with contextlib.suppress(FileNotFoundError, IsADirectoryError), path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def _fill(self, blobs_per_node: int) -> None:
        assert send_all(self.addresses[0], [Request("PUT", BUCKET)]) == {OK}
        for address in self.addresses:
            small = [uploads(KIB)() for _ in range(2 * blobs_per_node)]
            large = [uploads(96 * KIB)() for _ in range(blobs_per_node)]
            assert send_all(address, small + large) == {OK}
            self.samples += [request.path for request in small]


class Holdfast(Store):
    env = environment(
        HOLDFAST_ROOT_ACCESS_KEY=ROOT[0],
        HOLDFAST_ROOT_SECRET_KEY=ROOT[1],
        HOLDFAST_CLUSTER_SECRET="overload-cluster-secret-0123456789abcdef",
        HOLDFAST_ADMIN_TOKEN=TOKEN,
    )

    def __init__(self, binary: Path, folder: Path, *, erasure: bool = False, faults: bool = False) -> None:
        super().__init__(binary, folder)
        self.erasure = erasure
        self.env = {**self.env, "HOLDFAST_ENABLE_FAULTS": json.dumps(faults)}

    def server_arguments(self, machine: Machine) -> Command:
        peers = ",".join(f"{peer.name}={peer.address}:9003" for peer in self.machines)
        ports = enumerate(["s3", "admin", "ops", "peer"], S3_PORT)
        listeners = [f"--{name}-listen={machine.address}:{port}" for port, name in ports]
        return [
            "server",
            "--name",
            machine.name,
            "--data",
            machine.disks[0].path / "data",
            "--peers",
            peers,
            *listeners,
        ]

    def until_ready(self) -> None:
        for machine in self.machines:
            machine.process.until_ready(lambda machine=machine: self.get(9002, "/health/ready", machine))
        self.until("the cluster is healthy", 60, lambda status: status["health"] == "ok")

        if self.erasure:
            self.command("cluster", "erasure", "on", "--yes")
            self.until("erasure coding is on", 60, lambda status: status.get("storage", {}).get("code") == "2+1")

    def _first_running(self) -> Machine:
        return next(machine for machine in self.machines if machine.process)

    def get(self, port: int, path: str, machine: Machine | None = None) -> str:
        url = f"http://{(machine or self._first_running()).address}:{port}{path}"
        request = urllib.request.Request(url, headers={"Authorization": f"Bearer {TOKEN}"})
        with DIRECT.open(request, timeout=20) as response:
            return response.read().decode()

    def command(self, *words: str) -> None:
        run(
            [self.binary, *words],
            {"HOLDFAST_ADMIN": f"http://{self._first_running().address}:9001", "HOLDFAST_ADMIN_TOKEN": TOKEN},
        )

    def status(self) -> Status:
        return json.loads(self.get(9001, "/v1/cluster"))

    def metrics(self) -> list[str]:
        return self.get(9002, "/metrics").splitlines()

    def until(self, what: str, within: float, condition: Callable[[Status], object]) -> Status:
        def probe() -> Status:
            status = self.status()
            if not condition(status):
                raise NotYet(sentences(status))
            return status

        return until(what, probe, within, interval=0.5)


def sentences(status: Status) -> str:
    return "\n".join([status["health"], *status["problems"], *status["doing"], *status["todo"]])


class Minio(Store):
    """With three drives, MinIO stores two data fragments and one of parity."""

    env = environment(MINIO_ROOT_USER=ROOT[0], MINIO_ROOT_PASSWORD=ROOT[1], MINIO_BROWSER="off")

    def server_arguments(self, machine: Machine) -> Command:
        drives = [f"http://{peer.address}:{S3_PORT}{peer.disks[0].path}/data" for peer in self.machines]
        return ["server", "--certs-dir", machine.folder / "certs", "--address", f"{machine.address}:{S3_PORT}", *drives]

    def until_ready(self) -> None:
        for machine in self.machines:
            machine.process.until_ready(lambda machine=machine: self._has_all_drives(machine))

    def _has_all_drives(self, machine: Machine) -> bool:
        """A server can be taken down for maintenance only if it reaches both other drives."""
        DIRECT.open(f"http://{machine.address}:{S3_PORT}/minio/health/cluster?maintenance=true", timeout=5).close()
        return send_all(machine.address, [Request("GET", "/")]) == {OK}
