"""Machines and disks that can fail: network namespaces on one bridge, and ext4 file systems on loop devices."""

import contextlib
import fcntl
import os
import shutil
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NoReturn

from .processes import Command, Environment, Process
from .waiting import until

MIB = 1 << 20
# `FS_IOC_SHUTDOWN` of ext4.h, and its flag that drops everything which was not synced.
SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
INSIDE = "MACHINES_LAB_INSIDE"


def run(*command: object) -> None:
    subprocess.run([str(word) for word in command], check=True, stdout=subprocess.DEVNULL)


def unsupported(reason: str) -> NoReturn:
    """Exits with the status that tells `.ci/suite` that this machine cannot run the suite."""
    print(reason, flush=True)
    sys.exit(3)


def isolate() -> None:
    """Restarts this program in namespaces of its own. Its processes, mounts and addresses end with it, and it cannot
    reach any other network."""
    if os.environ.get(INSIDE) is None:
        if missing := [name for name in ("unshare", "nsenter", "ip", "mkfs.ext4") if not shutil.which(name)]:
            unsupported(f"This test needs {', '.join(missing)}.")
        unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        if not os.access("/dev/loop-control", os.W_OK) or subprocess.run([*unshare, "true"]).returncode != 0:
            unsupported("This test needs root, for network namespaces and loop devices.")
        os.execvpe("unshare", [*unshare, sys.executable, "-B", *sys.argv], {**os.environ, INSIDE: "1"})
    run("mount", "-t", "tmpfs", "-o", "size=12g", "tmpfs", "/run")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "name", "switch", "type", "bridge")
    run("ip", "address", "add", "10.0.0.254/24", "dev", "switch")
    run("ip", "link", "set", "switch", "up")


@contextlib.contextmanager
def workspace(keep: Path | None) -> Iterator[Path]:
    """A folder for disks and logs, in memory: one real disk cannot serve the syncs of 24. Logs go to `keep`."""
    folder = Path("/run/machines")
    folder.mkdir()
    try:
        yield folder
    finally:
        if keep is not None:
            keep.mkdir(parents=True, exist_ok=True)
            for log in folder.glob("*.log"):
                shutil.copy(log, keep)


def seconds_until(what: str, probe: Callable[[], object], within: float) -> float:
    """Waits until `probe` returns a true value, and returns the seconds that this took. Servers may be down."""
    began = time.monotonic()
    until(what, probe, within, interval=0.5, tolerate=(OSError,))
    return time.monotonic() - began


class Disk:
    """A drive bay with a mount point."""

    def __init__(self, path: Path, size: int) -> None:
        self.path, self.size, self.image = path, size, path.with_suffix(".img")
        path.mkdir(parents=True)
        self.insert()

    def insert(self) -> None:
        """Mounts a new, empty disk."""
        with open(self.image, "wb") as image:
            image.truncate(self.size)
        run("mkfs.ext4", "-q", "-m", "0", "-b", "4096", self.image)
        run("mount", "-o", "loop,noinit_itable", self.image, self.path)

    def fail(self) -> None:
        """Makes every further operation on the disk fail."""
        root = os.open(self.path, os.O_RDONLY)
        fcntl.ioctl(root, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        os.close(root)

    def remove(self) -> None:
        """Unmounts the disk and destroys its data."""
        run("umount", "--lazy", self.path)
        self.image.unlink()

    def used(self) -> int:
        space = os.statvfs(self.path)
        return (space.f_blocks - space.f_bfree) * space.f_frsize


class Machine:
    """A network namespace with disks, which runs one service."""

    def __init__(self, number: int, folder: Path) -> None:
        self.name, self.address = f"host{number}", f"10.0.0.{number}"
        self.folder, self.log = folder / self.name, folder / f"{self.name}.log"
        self.disks, self.process = [], None
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", self.name, "type", "veth", "peer", "name", "eth0", "netns", self.name)
        run("ip", "link", "set", self.name, "master", "switch", "up")
        for words in ["link set lo up", f"address add {self.address}/24 dev eth0", "link set eth0 up"]:
            run(*self.inside(), "ip", *words.split())

    def inside(self) -> list[str]:
        # `ip netns exec` would copy the mounts, and so hide a disk that is replaced later.
        return ["nsenter", f"--net=/run/netns/{self.name}"]

    def equip(self, prefix: str, count: int, size: int) -> None:
        """Replaces the machine's disks by `count` empty ones."""
        for disk in self.disks:
            disk.remove()
        self.disks = [Disk(self.folder / f"{prefix}{number}", size) for number in range(1, count + 1)]

    def start(self, command: Command, env: Environment) -> None:
        run("ip", "link", "set", self.name, "up")
        self.process = Process([*self.inside(), *command], env, self.log, own_group=True)

    def cut_power(self) -> None:
        """Silences the machine at once: its peers get no reset of their connections."""
        run("ip", "link", "set", self.name, "down")
        if self.process is not None:
            self.process.stop()
            self.process = None
