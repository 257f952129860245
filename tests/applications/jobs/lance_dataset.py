"""Works on a Lance dataset, one step in each run. `settings.py` is the snippet of the page."""

import random
import runpy
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import lance
import pyarrow

WRITERS = 3
COMMITS = 5
BATCHES = range(1 + WRITERS * COMMITS)
ROWS = 256

settings = runpy.run_path("settings.py")
location = {"uri": settings["uri"], "storage_options": settings["storage_options"]}


def batch(number: int) -> pyarrow.Table:
    vectors = [random.Random(f"{number} {row}").randbytes(4096) for row in range(ROWS)]
    return pyarrow.table({"id": range(number * ROWS, (number + 1) * ROWS), "vector": vectors})


def append(writer: int) -> None:
    for number in BATCHES[1 + writer :: WRITERS]:
        lance.write_dataset(batch(number), mode="append", **location)


def verify() -> None:
    found = lance.dataset(**location).to_table().sort_by("id")
    assert found.equals(pyarrow.concat_tables(map(batch, BATCHES))), f"the {found.num_rows} rows are not those written"


match sys.argv[1]:
    case "create":
        lance.write_dataset(batch(0), **location)
    case "write":
        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(append, range(WRITERS)))
    case "verify":
        verify()
        lance.dataset(**location).optimize.compact_files()
        dataset = lance.dataset(**location)
        assert len(dataset.get_fragments()) == 1
        assert dataset.cleanup_old_versions(timedelta(0)).bytes_removed > 0
        verify()
    case other:
        sys.exit(f"unknown step {other}")
