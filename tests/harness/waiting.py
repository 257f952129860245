"""Waits for a condition instead of sleeping."""

import time
from collections.abc import Callable
from typing import TypeVar

# The default limit for one wait, command or request, in seconds.
TIMEOUT = 120

Result = TypeVar("Result")


class NotYet(Exception):
    """A probe raises this to say why its condition does not hold yet."""


def until(
    what: str,
    probe: Callable[[], Result | None],
    within: float = TIMEOUT,
    *,
    interval: float = 0.05,
    tolerate: tuple[type[Exception], ...] = (),
) -> Result:
    """Calls `probe` until it returns a true value, and returns that value. Fails after `within` seconds.

    An exception ends the wait at once, unless it is `NotYet` or is listed in `tolerate`.
    """
    deadline = time.monotonic() + within

    while True:
        last_error = None
        try:
            if result := probe():
                return result
        except (NotYet, *tolerate) as error:
            last_error = error

        if time.monotonic() > deadline:
            reason = f": {last_error}" if last_error else ""
            raise AssertionError(f"timed out after {within} s: {what}{reason}") from last_error
        time.sleep(interval)
