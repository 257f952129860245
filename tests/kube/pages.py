"""Extracts commands from the documentation, so that the test runs what users read."""

import re
import textwrap

from engine import ROOT

INSTALL = ["docs/install-kubernetes.md", "docs/install-openshift.md", "openshift/README.md"]
CODE = re.compile(r"^ *```\w*\n(.*?)^ *```$|`([^`\n]+)`", re.MULTILINE | re.DOTALL)


def code(containing, pages=INSTALL):
    """The first code block or code span that contains a text."""
    for page in pages:
        for block, span in CODE.findall((ROOT / page).read_text()):
            if containing in (block or span):
                return textwrap.dedent(block or span).strip()
    raise AssertionError(f"no code in {' or '.join(pages)} contains `{containing}`")


def adapt(text, replacements):
    """Replaces example values, all of which must occur."""
    for example, value in replacements.items():
        assert example in text, f"`{example}` is no longer in:\n{text}"
        text = text.replace(example, value)
    return text


def notes_command(notes):
    """The first indented block of a chart's notes."""
    block = re.search(r"\n\n((?:  .*\n)+)", notes[notes.index("NOTES:"):])
    assert block, f"the notes contain no command:\n{notes}"
    return textwrap.dedent(block[1])
