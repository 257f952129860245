"""Fails a check if any of its pages ever shows a broken value or an unexpected error, or throws an exception."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from playwright.sync_api import BrowserContext, Error

Check = Callable[..., None]

_EXPECTED_TROUBLES: dict[Check, tuple[str, ...]] = {}


def shows_trouble(*patterns: str) -> Callable[[Check], Check]:
    """Declares the errors and warnings (elements of the class `trouble`) that a check provokes on purpose."""

    def declare(check: Check) -> Check:
        _EXPECTED_TROUBLES[check] = patterns
        return check

    return declare


class Watcher:
    def __init__(self) -> None:
        self._contexts: list[BrowserContext] = []
        # Pairs of a kind and a text.
        self._findings: set[tuple[str, str]] = set()

    def watch(self, context: BrowserContext) -> None:
        """Watches all pages that the context opens from now on."""
        context.expose_function("reportToWatcher", lambda kind, text: self._findings.add((kind, text)))
        context.add_init_script(path=Path(__file__).with_suffix(".js"))
        context.on("weberror", lambda event: self._findings.add(("exception", str(event.error))))

        self._contexts.append(context)
        context.on("close", lambda _: self._contexts.remove(context))

    @contextmanager
    def during(self, check: Check) -> Iterator[None]:
        """Fails at the end of the block if the pages have shown anything that the check has not declared."""
        try:
            yield
        finally:
            findings = self._take_findings()

        patterns = _EXPECTED_TROUBLES.get(check, ())
        unexpected = [
            f"{kind}: {text}"
            for kind, text in findings
            if kind != "trouble" or not any(re.search(pattern, text) for pattern in patterns)
        ]
        assert not unexpected, "a page showed something unexpected:\n" + "\n".join(unexpected)

    def _take_findings(self) -> list[tuple[str, str]]:
        # A page responds only after the reports that it has sent before. One that is navigating cannot respond.
        for page in [page for context in self._contexts for page in context.pages]:
            with suppress(Error):
                page.evaluate("0")

        findings = sorted(self._findings)
        self._findings.clear()
        return findings
