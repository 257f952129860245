"""Limits the requests and bytes of a disk as a cloud does, with cgroup v1 or v2, and the time of processes.

Reads and writes each get the whole limit. The file system's journal is exempt, and with v1 also background writeback.
"""

import contextlib
import itertools
import os
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from harness.lab import Disk, unsupported

V2 = Path("/sys/fs/cgroup")
V1 = V2 / "blkio"
# With a short period, a CPU quota slows a process down and does not stall it.
CPU_PERIOD_US = 10_000


class Throttle:
    """A cgroup for the processes that use one disk. It has no limits at first."""

    def __init__(self, disk: Disk) -> None:
        number = disk.path.stat().st_dev
        self.device = f"{os.major(number)}:{os.minor(number)}"
        self.is_v1 = V1.is_dir()
        # No concurrent run has this device, and a later run reuses what a killed one has left.
        self.cgroup = (V1 if self.is_v1 else V2) / f"holdfast-test-{number}"
        self.cpu_cgroup = V2 / "cpu" / self.cgroup.name if self.is_v1 else self.cgroup

        try:
            if not self.is_v1:
                with (V2 / "cgroup.subtree_control").open("r+") as controllers:
                    controllers.write("+io")
            self.cgroup.mkdir(exist_ok=True)
            self.limit()
        except OSError as error:
            unsupported(f"This test needs the cgroup controller blkio (v1) or io (v2): {error}")

    def inside(self) -> list[str]:
        """The prefix that runs a command in the cgroup."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self.cgroup / "cgroup.procs")]

    def limit(self, iops: int | None = None, bytes_per_second: int | None = None) -> None:
        """Replaces both limits."""
        for direction in ("read", "write"):
            for unit, limit in (("iops", iops), ("bps", bytes_per_second)):
                if self.is_v1:
                    file = f"blkio.throttle.{direction}_{unit}_device"
                    rule = str(limit or 0)
                else:
                    file = "io.max"
                    rule = f"{direction[0]}{unit}={limit or 'max'}"
                (self.cgroup / file).write_text(f"{self.device} {rule}")

    def limit_cpu(self, process: subprocess.Popen, cores: float) -> None:
        """Lasts until the process ends."""
        quota = round(cores * CPU_PERIOD_US)
        try:
            if self.is_v1:
                self.cpu_cgroup.mkdir(exist_ok=True)
                (self.cpu_cgroup / "cpu.cfs_period_us").write_text(str(CPU_PERIOD_US))
                (self.cpu_cgroup / "cpu.cfs_quota_us").write_text(str(quota))
                (self.cpu_cgroup / "cgroup.procs").write_text(str(process.pid))
            else:
                (V2 / "cgroup.subtree_control").write_text("+cpu")
                (self.cpu_cgroup / "cpu.max").write_text(f"{quota} {CPU_PERIOD_US}")
        except OSError as error:
            unsupported(f"This test needs the cgroup controller cpu: {error}")

    def remove(self) -> None:
        self.cgroup.rmdir()
        if self.cpu_cgroup.exists():
            self.cpu_cgroup.rmdir()


@contextlib.contextmanager
def starving(processes: list[subprocess.Popen]) -> Iterator[None]:
    """Lets the processes run in turn, each for 50 ms of 500. Unlike a quota, this also stalls a fast program."""
    ended = threading.Event()

    def schedule() -> None:
        for process in itertools.cycle(processes):
            process.send_signal(signal.SIGCONT)
            time.sleep(0.05)
            process.send_signal(signal.SIGSTOP)
            if ended.wait(0.5 / len(processes) - 0.05):
                return

    scheduler = threading.Thread(target=schedule)
    scheduler.start()
    try:
        yield
    finally:
        ended.set()
        scheduler.join()
        for process in processes:
            process.send_signal(signal.SIGCONT)
