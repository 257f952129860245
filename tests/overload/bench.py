"""Measures stored objects and their p99 against the offered load, on throttled volumes.

Each store that is named is measured into one file for each volume in --results. --plot draws all files that are there.
"""

import argparse
import functools
import json
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path

import plot
from harness import lab
from harness.processes import environment, run
from load import KIB, Load, uploads
from stores import Holdfast, Minio, Store


@dataclass(frozen=True)
class Volume:
    title: str
    iops: int
    bytes_per_second: int | None
    object_length: int
    # For each offered rate, the seconds that it lasts. Queues need time to fill, so an overload lasts longer.
    steps: dict[int, int]


VOLUMES = {
    "slow": Volume("100 IOPS, objects of 96 KiB", 100, None, 96 * KIB, {15: 6, 30: 8, 60: 24, 120: 24, 400: 24}),
    "fast": Volume(
        "3,000 IOPS and 125 MB/s, objects of 1 MiB", 3000, 125_000_000, 1024 * KIB, {25: 6, 50: 6, 100: 14, 300: 24}
    ),
}
STORES = ["holdfast", "baseline", "minio"]
# What one step may write to a volume. All three must fit into the memory of the lab.
WRITTEN_MAX = 3500 * lab.MIB


def idle_seconds() -> float:
    """The time that this machine's cores have been idle or have waited for a disk."""
    idle, iowait = Path("/proc/stat").read_text().split()[4:6]
    return (int(idle) + int(iowait)) / 100


def measure_point(store: Store, volume: Volume, offered: int, seconds: float) -> plot.Point:
    """Measures the second half of a step."""
    bytes_per_second = volume.bytes_per_second or volume.iops * volume.object_length
    seconds = min(seconds, WRITTEN_MAX // bytes_per_second)

    with store.running():
        store.limit(volume.iops, volume.bytes_per_second)
        with Load(store.addresses, uploads(volume.object_length), rate=offered) as load:
            time.sleep(seconds / 2)
            idle_before = idle_seconds()
            figures = load.measure(seconds / 2)
            idle_cores = round((idle_seconds() - idle_before) / (seconds / 2), 2)

    point = {"offered": offered, "seconds": seconds, **asdict(figures), "idle_cores": idle_cores}
    print(f"  {point}", flush=True)
    return point


def measure_curve(new_store: Callable[[], Store], volume: Volume, stretch: float) -> list[plot.Point]:
    """Each step gets a new cluster, so that it inherits no backlog, and its objects fit into memory."""
    return [measure_point(new_store(), volume, offered, seconds * stretch) for offered, seconds in volume.steps.items()]


def store_named(name: str, binary: Path, folder: Path, *, erasure: bool) -> tuple[str, Callable[[], Store]]:
    """The label of one of `STORES`, and a function that makes a new cluster of it."""
    if name == "minio":
        return "MinIO, 2+1", functools.partial(Minio, binary, folder)

    version = run([binary, "--version"], environment()).stdout.split()[1]
    label = f"{name.title()} {version}, {'2+1' if erasure else 'three copies'}"
    return label, functools.partial(Holdfast, binary, folder, erasure=erasure)


def measure_store(name: str, folder: Path, arguments: argparse.Namespace) -> None:
    label, new_store = store_named(name, getattr(arguments, name), folder, erasure=arguments.erasure)

    arguments.results.mkdir(parents=True, exist_ok=True)
    for key in arguments.volumes:
        volume = VOLUMES[key]
        print(f"{label}; {volume.title}", flush=True)
        result = {"label": label, "points": measure_curve(new_store, volume, arguments.stretch)}
        (arguments.results / f"{name}-{key}.json").write_text(json.dumps(result, indent=1) + "\n")


def read_series(results: Path) -> list[plot.Series]:
    series = []
    for name in STORES:
        files = {volume.title: results / f"{name}-{key}.json" for key, volume in VOLUMES.items()}
        found = {title: json.loads(file.read_text()) for title, file in files.items() if file.exists()}
        labels = {result["label"] for result in found.values()}
        assert len(labels) <= 1, f"{results} mixes the results of {' and '.join(sorted(labels))}"

        if found:
            series.append(plot.Series(labels.pop(), {title: result["points"] for title, result in found.items()}))
    return series


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in STORES:
        parser.add_argument(f"--{name}", type=Path, metavar="BINARY")
    parser.add_argument("--results", type=Path, metavar="FOLDER", required=True)
    parser.add_argument("--plot", type=Path, metavar="SVG")
    parser.add_argument("--volumes", nargs="+", choices=VOLUMES, default=list(VOLUMES))
    parser.add_argument("--erasure", action="store_true", help="let Holdfast store 2+1 fragments, as MinIO does")
    parser.add_argument("--stretch", type=float, default=1, help="multiply each step's time, as far as memory allows")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="copy the servers' logs there")
    arguments = parser.parse_args()

    if names := [name for name in STORES if getattr(arguments, name)]:
        lab.isolate()
        with lab.workspace(arguments.keep) as folder:
            for name in names:
                measure_store(name, folder, arguments)

    series = read_series(arguments.results)
    if not series:
        parser.error(f"{arguments.results} has no results; name a store to measure")

    print(plot.tables(series))
    if arguments.plot:
        arguments.plot.write_text(plot.svg(series))


if __name__ == "__main__":
    main()
