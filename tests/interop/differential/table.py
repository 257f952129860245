"""The table of differences in docs/results/conformance.md.

Its last column has entries such as "refused: `select`, `replica-*`".
"""

import re
from fnmatch import fnmatchcase
from pathlib import Path

PAGE = Path(__file__).parents[3] / "docs/results/conformance.md"


def listed():
    """The patterns of case names, each with its kind of difference."""
    section = PAGE.read_text().split("\n## Differences from MinIO\n")[1].split("\n## ")[0]
    cells = [line.split("|")[-2] for line in section.splitlines() if line.startswith("|")][2:]
    entries = [entry.partition(":") for cell in cells for entry in cell.split(";")]
    return [(pattern, kind.strip()) for kind, _, names in entries for pattern in re.findall("`(.+?)`", names)]


def problems(results, entries):
    """Says where the table and the results disagree. Every case that a pattern matches must differ as listed."""
    found = [
        f"listed, but not a case: {name}" for name, _ in entries if not any(fnmatchcase(r.name, name) for r in results)
    ]
    for result in results:
        kinds = {kind for pattern, kind in entries if fnmatchcase(result.name, pattern)}
        if (kinds or {"same"}) != {result.kind}:
            found.append(f"{f'listed as {sorted(kinds)}' if kinds else 'not listed'}: {result}")
    return found
