#!/usr/bin/env python3
"""Tries docker-compose.yml and the images with a real engine, as people use them. `make suite NAME=compose` prepares what it
needs: the images holdfast:dev and holdfast:dev-minio, compose, and images for the other services.

    test.py              everything
    test.py up faults    these steps alone
    test.py minio        the steps whose names begin with minio_
"""

import concurrent.futures
import os
import pathlib
import shutil
import sys
import tempfile
import time

from cluster import Cluster
from drop_in import DropIn
from engine import ROOT, Compose, run
from single import Single

PROJECT = "holdfast-compose-test"
PORT = 19000
# Those of one line run side by side: one that changes the cluster, and some that mostly wait for containers of their own.
STEPS = [
    ["up"],
    ["faults"],
    ["gateways"],
    ["again", "laptop", "folders", "full", "server"],
    ["redis", "others"],
    ["stop"],
    ["minio_buckets", "minio_users", "minio_folders", "minio_bitnami", "minio_commands", "minio_testcontainers"],
    ["minio_footprint"],
]


def variables(directory):
    """An `.env` as `compose/env` makes it, beside which the user's own stays what it is; and the keys in there."""
    (directory / "compose").mkdir()
    for name in ["compose/env", ".env.example"]:
        shutil.copy(ROOT / name, directory / name)
    run(str(directory / "compose/env"))
    made = directory / ".env"
    values = dict(line.split("=", 1) for line in made.read_text().splitlines() if line and not line.startswith("#"))
    return made, (values["HOLDFAST_ROOT_ACCESS_KEY"], values["HOLDFAST_ROOT_SECRET_KEY"])


def carry_out(step):
    began = time.monotonic()
    figures = step()
    took = f"{time.monotonic() - began:.0f} s"
    print(f"{step.__name__} ({took}): {step.__doc__}" + (f"\n    {figures}" if figures else ""), flush=True)


def main():
    steps = [name for line in STEPS for name in line]
    chosen = [name for word in sys.argv[1:] for name in [s for s in steps if s.startswith(f"{word}_")] or [word]] or steps
    if unknown := set(chosen) - set(steps):
        sys.exit(f"there is no step {', '.join(sorted(unknown))}; there are {', '.join(steps)}")
    # The variables of the new `.env` count, whatever else this shell has.
    for name in [name for name in os.environ if name.startswith(("HOLDFAST_", "AWS_"))]:
        del os.environ[name]
    os.environ |= {"HOLDFAST_S3_PORT": str(PORT), "HOLDFAST_CONSOLE_PORT": str(PORT + 4), "AWS_EC2_METADATA_DISABLED": "true"}
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as temporary, concurrent.futures.ThreadPoolExecutor() as side_by_side:
        directory = pathlib.Path(temporary)
        made, keys = variables(directory)
        compose = Compose(PROJECT, made)
        compose.remove()
        suites = Cluster(compose, PORT, keys, directory), Single(PROJECT, made, keys, directory), DropIn(PROJECT, directory)
        try:
            for line in STEPS:
                steps = [getattr(suite, name) for name in line if name in chosen for suite in suites if hasattr(suite, name)]
                for done in [side_by_side.submit(carry_out, step) for step in steps]:
                    done.result()
        except BaseException:
            print(compose.logs()[-12000:])
            raise
        finally:
            compose.remove()
    print(f"compose: {len(chosen)} steps passed in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
