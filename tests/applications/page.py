"""Reads the snippets of docs/applications.md."""

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs/applications.md"


def snippet(heading: str, language: str) -> str:
    """The only code block in this language under a heading."""
    (section,) = (part for part in PAGE.read_text().split("\n## ") if part.startswith(f"{heading}\n"))
    (block,) = re.findall(rf"(?ms)^```{language}\n(.*?)^```$", section)
    return block
