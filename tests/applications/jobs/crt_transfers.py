"""Transfers files with the AWS Common Runtime, one step in each run. `settings.py` is the snippet of the page."""

import filecmp
import os
import runpy
import sys
from concurrent.futures import Future
from pathlib import Path

from awscrt.s3 import S3ChecksumAlgorithm, S3ChecksumConfig, S3ChecksumLocation, S3RequestType

ALGORITHMS = [S3ChecksumAlgorithm.CRC64NVME, S3ChecksumAlgorithm.CRC32C, S3ChecksumAlgorithm.SHA256]
# The client divides objects into parts of 8 MiB.
SIZES = {"small": 300_000, "large": 20 << 20}

settings = runpy.run_path("settings.py")


def transfer(kind: S3RequestType, method: str, key: str, **options: object) -> dict:
    """Returns what the client reports at the end."""
    done = Future()
    request = settings["request"](method, key)
    running = settings["client"].make_request(
        type=kind, request=request, on_done=lambda **report: done.set_result(report), **options
    )
    running.finished_future.result(120)
    return done.result(120)


def upload(step: str) -> None:
    for algorithm in ALGORITHMS:
        for name, size in SIZES.items():
            key = f"{step}-{name}-{algorithm.name}.bin"
            Path(key).write_bytes(os.urandom(size))
            checksum = S3ChecksumConfig(algorithm=algorithm, location=S3ChecksumLocation.TRAILER)
            transfer(S3RequestType.PUT_OBJECT, "PUT", key, send_filepath=key, checksum_config=checksum)


def verify() -> None:
    files = sorted(Path().glob("*.bin"))
    assert len(files) == 2 * len(ALGORITHMS) * len(SIZES), files
    for file in files:
        checksum = S3ChecksumConfig(validate_response=True)
        copy = f"{file.stem}.copy"
        report = transfer(S3RequestType.GET_OBJECT, "GET", file.name, recv_filepath=copy, checksum_config=checksum)
        assert filecmp.cmp(file, copy, shallow=False), f"{file} has changed"
        # Without a checksum in the response, the client would skip its validation in silence.
        assert "large" in file.name or report["did_validate_checksum"], f"{file} was not validated"


match sys.argv[1]:
    case "create" | "write" as step:
        upload(step)
    case "verify":
        verify()
    case other:
        sys.exit(f"unknown step {other}")
