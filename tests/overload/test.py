"""Slow is not dead: three nodes keep working with overloaded disks, slow syncs, a slow node, or too little CPU.

The disks are so slow that even an unoptimized program waits for them. Where the CPU is to be the limit, it has a quota.
"""

import argparse
import dataclasses
import random
import sys
import time
import traceback
from pathlib import Path

from harness import lab
from harness.lab import Machine
from harness.waiting import until
from load import BUCKET, KIB, OK, ROOT, S3_PORT, Figures, Load, Request, downloads, send_all, uploads, with_document
from stores import Holdfast, Status, sentences

SMALL = uploads(KIB)
LARGE = uploads(96 * KIB)


def terms(status: Status) -> list[int]:
    return [group["term"] for group in status["groups"]]


def groups_led(status: Status, machine: Machine) -> int:
    node = next(node for node in status["nodes"] if node["name"] == machine.name)
    return sum(group["leader"] == node["id"] for group in status["groups"])


def busiest_leader(store: Holdfast) -> Machine:
    status = store.status()
    return max(store.machines, key=lambda machine: groups_led(status, machine))


def slow_nodes(status: Status) -> dict[str, str]:
    return {node["name"]: node["slow"] for node in status["nodes"] if node.get("slow")}


def measure(what: str, load: Load, seconds: float) -> Figures:
    figures = load.measure(seconds)
    print(f"  {what}: {figures}", flush=True)
    return figures


def is_hardly_slower(now: Figures, healthy: Figures) -> bool:
    return now.median is not None and now.median <= 2 * healthy.median + 0.1


def assert_none_failed(*loads: Load) -> None:
    for load in loads:
        outcomes = load.finish()
        assert set(outcomes) == {OK}, f"requests have failed: {outcomes}"


def assert_all_ready(store: Holdfast) -> None:
    for machine in store.machines:
        store.get(9002, "/health/ready", machine)


def overload(store: Holdfast) -> None:
    """Five times the disks' capacity arrives for 40 seconds."""
    store.limit(bytes_per_second=(300 if store.erasure else 512) * KIB)
    with Load(store.addresses, LARGE, rate=2) as load:
        healthy = measure("light load", load, 5)
    with Load(store.addresses, LARGE, clients=6) as load:
        time.sleep(3)
        best = measure("six clients", load, 12)
        assert_none_failed(load)
    terms_before = terms(store.status())

    with Load(store.addresses, downloads(store.samples), rate=2) as reads:
        with Load(store.addresses, LARGE, rate=5 * best.rate) as flood:
            time.sleep(10)
            overloaded = measure("overload", flood, 30)
            assert overloaded.rate >= 0.8 * best.rate, "the overload has lowered the rate"
            assert set(overloaded.failures) == {"503"}, "the excess must get 503"

            status = store.status()
            assert "the cluster is overloaded (disk writes)" in sentences(status), sentences(status)
            assert "disk_writes" not in slow_nodes(status).values(), sentences(status)
            assert 'holdfast_cluster_overloaded{resource="disk_writes"} 1' in store.metrics()
            assert_all_ready(store)

        with Load(store.addresses, LARGE, rate=2) as load:
            until("latency is normal", lambda: is_hardly_slower(measure("afterwards", load, 5), healthy), 30)
            assert_none_failed(load, reads)
    assert terms(store.status()) == terms_before, "the overload has caused an election"

    store.limit()
    store.until(
        "the overload has ended", 60, lambda now: now["health"] == "ok" and "(disk writes)" not in sentences(now)
    )
    acknowledged = [Request("GET", call.path) for call in flood.calls if call.outcome == OK]
    assert send_all(store.addresses[0], acknowledged) == {OK}, "an acknowledged object cannot be read"


def inline_overload(store: Holdfast) -> None:
    """Clients that give up after five seconds offer three times the disks' capacity in inline objects."""
    store.limit(bytes_per_second=1024 * KIB)
    # Each body is written to the log and to the index.
    capacity = 1024 / (2 * 60)

    with Load(store.addresses, uploads(60 * KIB), rate=3 * capacity, timeout=5) as flood:
        # The index flushes for the first time after 8 seconds, and then every 16. The windows adapt during that flush.
        measure("until the first flush has ended", flood, 24)
        overloaded = measure("overload", flood, 32)
    assert overloaded.rate >= 0.8 * capacity, "the overload has lowered the rate"


def slow_syncs(store: Holdfast) -> None:
    """Every sync takes a second, and then a leader dies."""
    for machine in store.machines:
        store.command("fault", "slow-disk", machine.name, "--ms", "1000")
    terms_before = terms(store.status())

    with (
        Load(store.addresses, SMALL, rate=3) as writes,
        Load(store.addresses, downloads(store.samples), rate=3) as reads,
    ):
        figures = measure("small uploads", writes, 20)
        status = store.status()
        assert_none_failed(writes, reads)
    assert 1 <= figures.median <= 5, "a small upload takes between one and five syncs"
    assert terms(status) == terms_before, "slow syncs have caused an election"
    assert "disk_writes" not in slow_nodes(status).values(), sentences(status)

    dead = busiest_leader(store)
    dead.cut_power()
    store.until(
        "every group has a live leader after two seconds and ten syncs",
        12,
        lambda now: groups_led(now, dead) == 0 and all(group["leader"] for group in now["groups"]),
    )


def slow_node(store: Holdfast) -> None:
    """One disk can write only a quarter of what arrives."""
    slow = busiest_leader(store)
    others = [address for address in store.addresses if address != slow.address]

    with Load(others, LARGE, rate=4) as load:
        healthy = measure("healthy", load, 8)
        store.throttles[slow].limit(bytes_per_second=100 * KIB)
        time.sleep(15)
        assert is_hardly_slower(measure("beside a slow node", load, 10), healthy), "clients wait for the slow node"

        status = store.until("the health shows the slow node", 30, lambda now: now["health"] == "degraded")
        assert groups_led(status, slow) == 0, sentences(status)
        assert slow_nodes(status) == {slow.name: "disk_writes"}, sentences(status)
        assert f"node {slow.name} is slow (disk writes)" in sentences(status), sentences(status)
        assert "overloaded (disk writes)" not in sentences(status), sentences(status)
        assert f'holdfast_node_slow{{node="{slow.name}",resource="disk_writes"}} 1' in store.metrics()
        assert_all_ready(store)
        assert_none_failed(load)

    store.limit()
    store.until("the node has recovered", 90, lambda now: now["health"] == "ok" and not slow_nodes(now))


def short_of_cpu(store: Holdfast) -> None:
    """The cluster has formed although each process runs for only a tenth of the time."""
    terms_before = terms(store.status())
    with (
        Load(store.addresses, SMALL, rate=1) as writes,
        Load(store.addresses, downloads(store.samples), rate=1) as reads,
    ):
        measure("small uploads", writes, 10)
        assert_none_failed(writes, reads)
    assert terms(store.status()) == terms_before, "the stalls have caused an election"


def cpu_overload(store: Holdfast) -> None:
    """Three times as many uploads of 1 MiB arrive as the CPU can store, and their clients give up after ten seconds."""
    store.limit_cpu(0.2)
    with Load(store.addresses, uploads(1024 * KIB), clients=6) as load:
        time.sleep(2)
        best = measure("six clients", load, 8)
        assert_none_failed(load)
    terms_before = terms(store.status())

    with Load(store.addresses, uploads(1024 * KIB), rate=3 * best.rate, timeout=10) as flood:
        time.sleep(15)
        overloaded = measure("overload", flood, 15)
    # The two uploads in three that are not stored still cost a connection and the check of their signature.
    assert overloaded.rate >= 0.5 * best.rate, "the rate has collapsed"
    assert terms(store.status()) == terms_before, "the overload has caused an election"


def mass_delete(keys: list[str]) -> Request:
    """Covers every other key with a delete marker, and removes the version of the rest."""
    versions = ["", "<VersionId>null</VersionId>"]
    objects = (f"<Object><Key>{key}</Key>{versions[number % 2]}</Object>" for number, key in enumerate(keys))
    return with_document("POST", "delete", f"<Delete>{''.join(objects)}</Delete>")


def cold_delete(store: Holdfast) -> None:
    """A request deletes keys of a versioned bucket whose rows take seconds to read from the disks."""
    address = store.addresses[0]
    # The header gives each row a page of its own, as scattered keys have in a large index.
    puts = [dataclasses.replace(SMALL(), headers={"cache-control": "x" * 4 * KIB}) for _ in range(800)]
    # These bodies push the rows out of the index's write buffer, and wait for its flush.
    filler = [uploads(60 * KIB)() for _ in range(560)]
    versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    assert send_all(address, [*puts, *filler, with_document("PUT", "versioning", versioning)]) == {OK}

    store.forget_cached_files()
    for gateway in store.addresses:
        assert send_all(gateway, [Request("GET", path) for path in store.samples]) == {OK}
    store.limit(iops=100)

    deleted = [put.path for put in random.sample(puts, 500)]
    with Load(store.addresses, downloads(store.samples), rate=20) as reads:
        began = time.monotonic()
        assert send_all(address, [mass_delete([path.removeprefix(f"{BUCKET}/") for path in deleted])]) == {OK}
        seconds = time.monotonic() - began
        # The followers read the rows after the response.
        time.sleep(5)
        assert_none_failed(reads)

    # An apply that reads the rows itself would hold up the reads of five seconds, which are most of them.
    delayed = [round(call.seconds, 2) for call in reads.calls if call.seconds > 0.4]
    print(f"  the delete took {seconds:.2f} s; of {len(reads.calls)} reads, these were delayed: {delayed}", flush=True)
    assert seconds > 1, "the rows were not cold"
    assert len(delayed) < len(reads.calls) / 10, "reads have waited for the delete"

    store.limit()
    assert send_all(address, [Request("GET", path) for path in deleted]) == {"404"}


def replication(store: Holdfast) -> None:
    """Five objects are replicated to a site whose disks need 50 seconds for them, so each upload seems to stall."""
    folder = store.machines[0].folder.parent
    west = Holdfast(store.binary, folder)
    with west.running():
        secret = folder / "west-secret"
        secret.write_text(ROOT[1])
        endpoint = f"http://{west.addresses[0]}:{S3_PORT}"
        credentials = ["--access-key", ROOT[0], "--secret-key-file", str(secret)]
        name = BUCKET.removeprefix("/")
        assert send_all(west.addresses[0], [Request("PUT", "/copy")]) == {OK}
        store.command("remote", "add", "west", "--endpoint", endpoint, *credentials, "--for", f"{name}=copy")
        store.command("replicate", "start", name, "--to", "west", "--yes")

        def have_arrived(paths: list[str]) -> bool:
            copies = [Request("GET", "/copy" + path.removeprefix(BUCKET), 0, {"range": "bytes=0-0"}) for path in paths]
            return send_all(west.addresses[0], copies) == {"206"}

        until("the first pass has ended", lambda: have_arrived(store.samples), 20)
        west.limit(bytes_per_second=400 * KIB)
        puts = [uploads(4096 * KIB)() for _ in range(5)]
        assert send_all(store.addresses[0], puts) == {OK}
        until("the objects have arrived", lambda: have_arrived([put.path for put in puts]), 70, interval=2)


SCENARIOS = {
    "copies": overload,
    "fragments": overload,
    "inline": inline_overload,
    "slow-syncs": slow_syncs,
    "slow-node": slow_node,
    "cpu": short_of_cpu,
    "cpu-overload": cpu_overload,
    "cold-delete": cold_delete,
    "replication": replication,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=list(SCENARIOS))
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="copy the servers' logs there")
    arguments = parser.parse_args()
    lab.isolate()

    failed = []
    with lab.workspace(arguments.keep) as folder:
        for name in arguments.only:
            print(name, flush=True)
            store = Holdfast(arguments.binary, folder, erasure=name == "fragments", faults=True)
            try:
                with store.running(starved=name == "cpu"):
                    SCENARIOS[name](store)
            except AssertionError:
                traceback.print_exc()
                failed.append(name)

    if failed:
        sys.exit(f"failed: {', '.join(failed)}")
    print(f"passed: {', '.join(arguments.only)}")


if __name__ == "__main__":
    main()
