#!/usr/bin/env python3
"""Copies this clone to a fixed directory, and runs a command there: `.ci/mirror.py COMMAND [ARGUMENT…]`.

Cargo detects changes by modification times, and the compiler's incremental cache depends on the path, so a fresh clone
would compile everything again. In the mirror, exactly the files whose contents have changed get a new time. It has a
target directory of its own, which no other sources are built into. CI_DIR overrides the location of both.
"""

import fcntl
import filecmp
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Set
from pathlib import Path

CLONE = Path(__file__).resolve().parent.parent
# The top-level names that are not sources.
EXCLUDED = frozenset({".git", "holdfast-data", "target"})


def is_directory(path: Path) -> bool:
    return path.is_dir() and not path.is_symlink()


def is_same(source: Path, copy: Path) -> bool:
    """Compares two files or symbolic links by their type, mode and contents."""
    if not os.path.lexists(copy) or source.lstat().st_mode != copy.lstat().st_mode:
        return False
    if source.is_symlink():
        return source.readlink() == copy.readlink()
    return filecmp.cmp(source, copy, shallow=False)


def remove(path: Path) -> None:
    if is_directory(path):
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def synchronize(source: Path, copy: Path, excluded: Set[str] = frozenset()) -> None:
    if not is_directory(source):
        if not is_same(source, copy):
            remove(copy)
            shutil.copy(source, copy, follow_symlinks=False)
        return

    if not is_directory(copy):
        remove(copy)
        copy.mkdir()

    names = {entry.name for entry in source.iterdir()} - excluded
    for entry in copy.iterdir():
        if entry.name not in names:
            remove(entry)
    for name in names:
        synchronize(source / name, copy / name)


def lock(directory: Path) -> None:
    """Claims the directory until this process exits.

    A POSIX lock survives `exec`, but children do not inherit it, so a leftover server cannot block the next run.
    """
    path = directory / "holdfast-ci.lock"
    directory.mkdir(parents=True, exist_ok=True)
    if any(directory.iterdir()) and not path.exists():
        sys.exit(f"{directory} contains other files; set CI_DIR to an empty directory")

    descriptor = os.open(path, os.O_CREAT | os.O_WRONLY, 0o644)
    os.set_inheritable(descriptor, True)
    try:
        fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        print(f"Waiting for another run in {directory}", file=sys.stderr, flush=True)
        fcntl.lockf(descriptor, fcntl.LOCK_EX)


def link_history(mirror: Path) -> None:
    """Lets git commands in the mirror read the clone's history, from which tests build earlier releases."""
    if (CLONE / ".git").exists():
        location = subprocess.check_output(["git", "rev-parse", "--absolute-git-dir"], cwd=CLONE, text=True)
        (mirror / ".git").write_text(f"gitdir: {location}")


def main(command: list[str]) -> None:
    if not command:
        sys.exit(__doc__)

    directory = Path(os.environ.get("CI_DIR") or Path.home() / ".cache/holdfast-ci").resolve()
    if directory.is_relative_to(CLONE) or CLONE.is_relative_to(directory):
        sys.exit(f"{directory} overlaps the clone {CLONE}; set CI_DIR to another directory")

    mirror = directory / "source"
    lock(directory)
    synchronize(CLONE, mirror, EXCLUDED)
    link_history(mirror)

    os.chdir(mirror)
    os.environ.update(PWD=str(mirror), CARGO_TARGET_DIR=str(directory / "target"))
    # With CI=true, Cargo would turn incremental compilation off, and build a second copy of our crates.
    os.environ.setdefault("CARGO_INCREMENTAL", "1")

    # Python ignores these signals, and the command would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(sys.argv[1:])
