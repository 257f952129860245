"""Measures the PUTs and GETs a second of stores with 2+1 fragments, on volumes that are limited by IOPS."""

import argparse
import itertools
import random
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from bench import STORES, idle_seconds, store_named
from harness import lab
from harness.waiting import until
from load import KIB, OK, Load, Request, uploads
from stores import Store

LENGTHS = {"100 KiB": 100 * KIB, "256 KiB": 256 * KIB, "1 MiB": 1024 * KIB}
WARM_UP_SECONDS = 4
FILLING_CLIENTS = 4
# The longest time for storing or reading all objects, in seconds.
PASS_TIMEOUT = 600


@dataclass(frozen=True)
class Result:
    rate: float
    failures: int
    idle_cores: float

    def __str__(self) -> str:
        failed = f", {self.failures} failed" if self.failures else ""
        return f"{self.rate:.1f} ({self.idle_cores:.1f} idle{failed})"


def fill(store: Store, length: int, count: int) -> list[str]:
    """Stores at least `count` objects, and returns their paths in random order."""
    with Load(store.addresses, uploads(length), clients=FILLING_CLIENTS) as load:
        until("the objects are stored", lambda: len(load.calls) >= count, PASS_TIMEOUT)
        outcomes = load.finish()
    assert set(outcomes) == {OK}, outcomes

    return random.sample([call.path for call in load.calls], len(load.calls))


def measure_until(load: Load, what: str, is_done: Callable[[], bool]) -> Result:
    """Counts the requests that end from now on."""
    first = len(load.calls)
    began = time.monotonic()
    idle_before = idle_seconds()
    until(what, is_done, PASS_TIMEOUT, interval=0.01)

    outcomes = [call.outcome for call in load.calls[first:]]
    seconds = time.monotonic() - began
    successes = outcomes.count(OK)
    return Result(successes / seconds, len(outcomes) - successes, (idle_seconds() - idle_before) / seconds)


def measure_gets(store: Store, paths: list[str], clients: int) -> Result:
    """Ends before a second request for any object can be sent, which the page cache would serve."""
    requests = itertools.cycle([Request("GET", path) for path in paths])
    with Load(store.addresses, lambda: next(requests), clients=clients) as load:
        result = measure_until(load, "the objects are read", lambda: len(load.calls) >= len(paths) - 2 * clients)
        load.finish()
    return result


def measure_puts(store: Store, length: int, clients: int, seconds: float) -> Result:
    with Load(store.addresses, uploads(length), clients=clients) as load:
        time.sleep(WARM_UP_SECONDS)
        end = time.monotonic() + seconds
        return measure_until(load, "the period ends", lambda: time.monotonic() >= end)


def measure_store(store: Store, length: int, arguments: argparse.Namespace) -> dict[str, Result]:
    """The GETs come first, so that they meet no backlog of the PUTs."""
    with store.running():
        paths = fill(store, length, arguments.objects + 2 * arguments.clients)
        for machine in store.machines:
            lab.run("sync", "--file-system", machine.disks[0].path)
        store.forget_cached_files()

        store.limit(arguments.iops)
        gets = measure_gets(store, paths, arguments.clients)
        puts = measure_puts(store, length, arguments.clients, arguments.seconds)
    return {"PUT": puts, "GET": gets}


def table(title: str, rows: dict[str, dict[str, Result]]) -> str:
    """Each row has a result for the label of each store."""
    labels = list(next(iter(rows.values())))
    lines = [f"| {title} | {' | '.join(labels)} |", "|---" + "|--:" * len(labels) + "|"]
    lines += [f"| {row} | {' | '.join(map(str, results.values()))} |" for row, results in rows.items()]
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in STORES:
        parser.add_argument(f"--{name}", type=Path, metavar="BINARY")
    parser.add_argument("--iops", type=int, default=150, help="of each volume, for reads and for writes")
    parser.add_argument("--clients", type=int, default=16)
    parser.add_argument("--seconds", type=float, default=15, help="for how long PUTs are counted")
    parser.add_argument("--objects", type=int, default=800, help="how many GETs are counted")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="copy the servers' logs there")
    arguments = parser.parse_args()

    names = [name for name in STORES if getattr(arguments, name)]
    if not names:
        parser.error("name a store to measure")

    lab.isolate()
    rows: dict[str, dict[str, Result]] = {f"{method} {size}": {} for method in ("PUT", "GET") for size in LENGTHS}
    with lab.workspace(arguments.keep) as folder:
        for (size, length), name in itertools.product(LENGTHS.items(), names):
            label, new_store = store_named(name, getattr(arguments, name), folder, erasure=True)
            for method, result in measure_store(new_store(), length, arguments).items():
                print(f"{label}; {method} {size}: {result}", flush=True)
                rows[f"{method} {size}"][label] = result

    print("\n" + table(f"A second, at {arguments.iops} IOPS with {arguments.clients} clients", rows))


if __name__ == "__main__":
    main()
