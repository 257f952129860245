"""Commands of `mc`. `@` stands for the bucket. Users and policies are compared in test_mc_admin.py."""

import json
import subprocess

import stores
from harness.waiting import TIMEOUT
from webhook import ARN

from .case import ABSENT, EMPTY, LOCKED, PLAIN, VERSIONED, Case, Outcome, Request
from .objects import ZIP

FILES = stores.HOME / "differential-files"
(FILES / "sub").mkdir(parents=True)
for name in "one.txt", "sub/two.json":
    (FILES / name).write_text("{}")


def mc(name, line, fields="", given=PLAIN, probes=()):
    """Compares the exit status, and these fields of each line of the JSON output."""

    def action(context):
        host = context.store.url.replace("//", f"//{stores.ACCESS_KEY}:{stores.SECRET_KEY}@")
        words = context.fill(line).replace("@", f"store/{context.bucket}").split()
        command = "mc", f"--config-dir={stores.file_with('')}.mc", "--json", *words
        variables = stores.ENVIRONMENT | {"MC_HOST_store": host}
        done = subprocess.run(
            command, env=variables, cwd=FILES, input="piped", capture_output=True, text=True, timeout=TIMEOUT
        )
        # Some commands report an error and exit with 0.
        if done.returncode or '"status":"error"' in done.stdout:
            assert isinstance(context.store, stores.MinIOMode), f"MinIO must accept every command: {done}"
            return Outcome(False, "failed", (done.stdout + done.stderr)[:400])
        lines = map(json.loads, done.stdout.splitlines()) if fields else ()
        return Outcome(True, [{field: each.get(field) for field in fields.split()} for each in lines])

    return Case(f"mc-{name}", action, given, tuple(Request(f"GET {probe}") for probe in probes))


CASES = [
    mc("mb", "mb --with-lock @", given=ABSENT, probes=["?object-lock", "?versioning"]),
    mc("mb-existing", "mb --ignore-existing @"),
    mc("rb-force", "rb --force @", given=VERSIONED),
    mc("ls", "ls --recursive @", "key size etag type"),
    mc("ls-versions", "ls --recursive --versions @", "key size isDeleteMarker versionOrdinal", VERSIONED),
    mc("du", "du --versions @", "size objects", VERSIONED),
    mc("stat", "stat @/a", "name size etag metadata"),
    mc("find", "find @ --tags a=b", "size"),
    mc("cp", "cp --attr Color=blue --tags c=d one.txt @/", given=EMPTY),
    mc("cp-checksum", "cp --checksum CRC32C one.txt @/", given=EMPTY),
    mc("cp-zip", "cp --zip @/z.zip/inner.txt @/new", given=ZIP),
    mc("mv", "mv @/a @/moved"),
    mc("pipe", "pipe --part-size 5MiB @/piped.txt", given=EMPTY),
    mc("mirror", "mirror --remove . @"),
    mc("rm-recursive", "rm --recursive --force @/dir"),
    mc("rm-versions", "rm --recursive --force --versions @", given=VERSIONED),
    mc("rm-purge", "rm --force --purge @/dir"),
    mc("undo", "undo @/dir/b", given=VERSIONED),
    mc("anonymous", "anonymous set public @/dir", probes=["?policy"]),
    mc("tag", "tag set @ a=b", given=EMPTY, probes=["?tagging"]),
    mc("ilm", "ilm rule add --expire-days 3 --noncurrent-expire-days 2 --prefix dir/ @", given=EMPTY),
    mc("ilm-newer", "ilm rule add --noncurrent-expire-newer 2 @", given=EMPTY),
    mc("ilm-all-versions", "ilm rule add --expire-days 3 --expire-all-object-versions @", given=EMPTY),
    mc("event", f"event add @ {ARN}", given=EMPTY),
    mc("retention", "retention set --default governance 1d @", given=LOCKED, probes=["?object-lock"]),
    mc("legalhold", "legalhold set @/a", given=LOCKED),
    mc("encrypt", "encrypt set sse-s3 @", given=EMPTY, probes=["?encryption"]),
    mc("quota", "quota set @ --size 1GiB", given=EMPTY),
    mc("admin-info", "admin info store", "status", ABSENT),
    mc("admin-config", "admin config get store api", given=ABSENT),
    mc("admin-group", "admin group ls store", given=ABSENT),
    mc("admin-kms", "admin kms key status store", given=ABSENT),
    mc("admin-replicate", "admin replicate info store", given=ABSENT),
    mc("tier", "ilm tier ls store", given=ABSENT),
    mc("batch", "batch list store", given=ABSENT),
]
