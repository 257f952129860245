"""Times the swap of one disk in Holdfast and in MinIO, on the same four machines with six disks each and the same objects.
Both store 1.5 bytes for a byte. The time runs from mounting the empty disk until the lost redundancy is back.

Usage: swap.py BINARY MINIO [--objects N] [--keep FOLDER]
"""

import argparse
import time
from pathlib import Path

from harness import lab
from cluster import DIRECT, ROOT, Cluster, is_coded, is_ok
from harness.processes import environment
from harness.lab import MIB, Machine
from load import BUCKET, Objects

DISK = 2048 * MIB
LENGTH = 512 << 10
WITHIN = 300
MINIO_ENV = environment(MINIO_ROOT_USER=ROOT[0], MINIO_ROOT_PASSWORD=ROOT[1], MINIO_BROWSER="off")


def swap(disk):
    """The operator's steps, which are the same for both."""
    disk.fail()
    time.sleep(10)
    disk.remove()
    disk.insert()


def holdfast(binary, machines, count):
    cluster = Cluster(binary, machines, shards=24, erasure_delay=5)
    cluster.until("a new cluster", WITHIN, is_ok)
    cluster.command("cluster", "erasure", "on", "--yes")
    cluster.until("erasure coding", WITHIN, is_coded)
    objects = Objects(machines, ROOT)
    objects.fill(count, LENGTH)
    cluster.until("all objects to be coded", WITHIN, is_coded)
    disk = machines[1].disks[2]
    lost = sum(file.stat().st_size for file in disk.path.glob("blobs/**/*") if file.is_file())
    swap(disk)
    seconds = cluster.until("the rebuild", WITHIN, is_ok)
    objects.verify()
    return lost, seconds


def minio(binary, machines, count):
    for machine in machines:
        # MinIO needs the same paths on every machine.
        drives = "http://10.0.0.{1...4}:9000/run/here/minio{1...6}"
        mount = f"mkdir -p /run/here && mount --rbind {machine.folder} /run/here && exec \"$@\""
        shell = ["unshare", "--mount", "--propagation", "slave", "sh", "-c", mount, "-"]
        machine.start([*shell, binary, "server", "--certs-dir", machine.folder / "certs", drives], MINIO_ENV)

    def is_healthy():
        for machine in machines:
            DIRECT.open(f"http://{machine.address}:9000/minio/health/cluster", timeout=5).close()
        return True

    lab.seconds_until("MinIO", is_healthy, WITHIN)
    objects = Objects(machines, ROOT)
    objects.fill(count, LENGTH)
    disk = machines[1].disks[2]

    def files():
        return list((disk.path / BUCKET).glob("**/xl.meta"))

    held, lost = len(files()), sum(file.stat().st_size for file in (disk.path / BUCKET).glob("**/*") if file.is_file())
    swap(disk)
    seconds = lab.seconds_until(f"the healing of {held} objects", lambda: len(files()) >= held, WITHIN)
    objects.verify()
    return lost, seconds


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=lambda path: Path(path).resolve())
    parser.add_argument("minio", type=lambda path: Path(path).resolve())
    parser.add_argument("--objects", type=int, default=600, help="the number of objects of 512 KiB")
    parser.add_argument("--keep", type=Path, help="a folder that receives the machines' logs")
    arguments = parser.parse_args()
    lab.isolate()
    # MinIO's view of the disks must follow the swap.
    lab.run("mount", "--make-rshared", "/")
    with lab.workspace(arguments.keep) as folder:
        machines = [Machine(number, folder) for number in range(1, 5)]
        print("| store | MiB on the lost disk | seconds |\n|---|---|---|")
        for name, measure, binary in [("MinIO", minio, arguments.minio), ("Holdfast", holdfast, arguments.binary)]:
            for machine in machines:
                machine.cut_power()
                machine.equip(name.lower(), 6, DISK)
            lost, seconds = measure(binary, machines, arguments.objects)
            print(f"| {name} | {lost / MIB:.0f} | {seconds:.0f} |", flush=True)


if __name__ == "__main__":
    main()
