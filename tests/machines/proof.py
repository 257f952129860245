"""Four machines with six disks each run 4+2 under load. They lose a disk and then a machine, and both are replaced. A
backup is then restored onto twelve small disks. Every acknowledged write must survive each step.

Usage: proof.py BINARY [--disks N] [--mebibytes N] [--keep FOLDER]
"""

import argparse
import os
import time
from pathlib import Path

from harness import lab
from cluster import ROOT, Cluster, is_coded, is_ok, is_whole
from harness.lab import MIB, Machine
from load import Load, Objects

DISK, SMALL_DISK = 2048 * MIB, 384 * MIB
WITHIN = 300


def report(step, seconds, objects):
    counts = objects.counts
    print(f"| {step} | {seconds:.0f} | {counts['succeeded'] + counts['failed']} | {counts['failed']} |", flush=True)
    counts.clear()


def verify(step, objects):
    began = time.monotonic()
    objects.counts["succeeded"] = objects.verify()
    report(step, time.monotonic() - began, objects)


def disk_count(cluster):
    return sum(len(machine.disks) for machine in cluster.machines)


def lose_a_disk(cluster, objects, machine, disk):
    def is_named(status):
        failed = [(entry["machine"], entry["path"]) for entry in status["disks"] if entry["state"] == "failed"]
        return failed == [(machine.name, str(disk.path))]

    def is_rebuilt(status):
        dead = next(node["id"] for node in status["nodes"] if node["name"] == f"{machine.name}-{disk.path.name}")
        return is_whole(status) and all(dead not in group["voters"] for group in status["groups"])

    with Load(objects):
        time.sleep(5)
        report("no fault", 5, objects)
        disk.fail()
        report("a disk fails, until the status names it", cluster.until("the failed disk", 60, is_named), objects)
        report("the survivors wait 20 s, and rebuild it", cluster.until("the rebuild", WITHIN, is_rebuilt), objects)


def lose_a_machine(cluster, objects, machine):
    lost = len(machine.disks) + 1
    survivors = disk_count(cluster) - lost

    def serves(status):
        alive = {node["id"] for node in status["nodes"] if node["alive"]}
        return len(alive) == survivors and all(group["leader"] in alive for group in status["groups"])

    with Load(objects):
        time.sleep(2)
        machine.cut_power()
        for disk in machine.disks:
            disk.fail()
        report("a machine fails, until every shard has a leader", cluster.until("leaders", 60, serves), objects)
    verify(f"read everything without {lost} disks", objects)


def replace(cluster, objects, machine, disk):
    def is_complete(status):
        return is_ok(status) and sum(node["alive"] for node in status["nodes"]) == disk_count(cluster)

    with Load(objects):
        for failed in [disk, *machine.disks]:
            failed.remove()
            failed.insert()
        cluster.start(machine)
        report("replace both with empty disks, until the status is ok", cluster.until("ok", WITHIN, is_complete), objects)


def read_without(cluster, objects, machine, step):
    """Reads everything from the other machines, which needs all the fragments that some shards have left."""
    machine.cut_power()

    def has_leaders(status):
        others = {node["id"] for node in status["nodes"] if node["alive"] and not node["name"].startswith(machine.name)}
        return all(group["leader"] in others for group in status["groups"])

    cluster.until("leaders", 60, has_leaders)
    verify(step, objects)


def restore(binary, machines, objects, backup):
    assert objects.stored_bytes() > SMALL_DISK, "one small disk could hold the backup; raise --mebibytes"
    for machine in machines:
        machine.cut_power()
        machine.equip("small", 3, SMALL_DISK)
    disks = [disk for machine in machines for disk in machine.disks]
    empty, began = sum(disk.used() for disk in disks), time.monotonic()
    cluster = Cluster(binary, machines, restore_from=str(backup), erasure_delay=5)

    def blob_files():
        return sum(len(files) for _, _, files in os.walk(machines[0].disks[0].path / "blobs"))

    lab.seconds_until("the restore to begin", lambda: blob_files() > 20, WITHIN)
    machines[0].cut_power()
    cluster.start(machines[0])
    cluster.until("the restored cluster", WITHIN, lambda status: is_ok(status) and is_coded(status))
    report("restore onto twelve small disks, with one machine killed on the way", time.monotonic() - began, objects)
    verify("read everything from the restored cluster", objects)
    used = sum(disk.used() for disk in disks) - empty
    read_without(cluster, objects, machines[1], "read everything again without one of its machines")
    print(f"\n{objects.stored_bytes() // MIB} MiB of objects use {used // MIB} MiB of twelve disks of {SMALL_DISK // MIB} MiB.")


def prove(binary, folder, disks, mebibytes):
    machines = [Machine(number, folder) for number in range(1, 5)]
    for machine in machines:
        machine.equip("disk", disks, DISK)
    objects = Objects(machines, ROOT)
    print("| step | seconds | requests | failed |\n|---|---|---|---|")
    nodes = len(machines) * disks
    cluster = Cluster(binary, machines, shards=nodes, replace_after="20s", erasure_delay=5)
    report(f"start {nodes} nodes", cluster.until("a new cluster", WITHIN, is_ok), objects)
    cluster.command("cluster", "erasure", "on", "--yes")
    cluster.until("erasure coding", WITHIN, is_coded)
    objects.fill(mebibytes, MIB)
    cluster.until("all objects to be coded", WITHIN, is_coded)

    disk = machines[1].disks[2]
    lose_a_disk(cluster, objects, machines[1], disk)
    lose_a_machine(cluster, objects, machines[2])
    replace(cluster, objects, machines[2], disk)
    began = time.monotonic()
    cluster.command("backup", "create", folder / "backup")
    report("back up", time.monotonic() - began, objects)
    read_without(cluster, objects, machines[3], "read everything without another machine")
    restore(binary, machines, objects, folder / "backup")
    for failure in objects.unavailable:
        print(f"A request failed at {failure}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=lambda path: Path(path).resolve())
    parser.add_argument("--disks", type=int, choices=range(3, 7), default=6, help="the number of disks in each machine")
    parser.add_argument("--mebibytes", type=int, default=400, help="the number of objects of 1 MiB that are stored first")
    parser.add_argument("--keep", type=Path, help="a folder that receives the machines' logs")
    arguments = parser.parse_args()
    lab.isolate()
    with lab.workspace(arguments.keep) as folder:
        prove(arguments.binary, folder, arguments.disks, arguments.mebibytes)


if __name__ == "__main__":
    main()
