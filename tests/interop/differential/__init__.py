"""Sends the same requests to a real MinIO and to Holdfast under the name `minio`, and compares responses and state.

The cases follow the headers, query parameters and documents in the sources of minio-go, minio-py and `mc`. Every case
that differs must be in the table of docs/results/conformance.md.
`make suite NAME=interop ARGS='differential [PATTERN…]'` shows the details.
"""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase

from . import buckets, commands, documents, objects, sdk
from .comparison import Pair

CASES = [*objects.CASES, *buckets.CASES, *documents.CASES, *sdk.CASES, *commands.CASES]
CONCURRENCY = 6


def compare(cases=CASES):
    assert len({case.name for case in cases}) == len(cases), Counter(case.name for case in cases).most_common(1)
    with Pair() as pair, ThreadPoolExecutor(CONCURRENCY) as pool:
        return list(pool.map(pair.compare, cases))


def summary(results):
    kinds = Counter(result.kind for result in results)
    different = len(results) - kinds["same"] - kinds["refused"]
    counts = f"{kinds['same']} the same, {kinds['refused']} refused by design, {different} different"
    return f"{len(results)} requests: {counts}"


def main(patterns):
    results = compare([case for case in CASES if any(fnmatchcase(case.name, each) for each in patterns or "*")])
    print(*(result for result in results if result.kind != "same"), summary(results), sep="\n")
    return 0
