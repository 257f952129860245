"""The results of the benchmark as Markdown tables, and as a plot with a column for each volume."""

import html
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

# The fields of `load.Figures`, with `offered`, `seconds` and `idle_cores`.
Point = dict[str, Any]

COLORS = ["#0072b2", "#d55e00", "#666666"]
DASHES = ["none", "7 4", "2 4"]
WIDTH = 360
HEIGHT = 200
MARGIN = 80


@dataclass(frozen=True)
class Series:
    """The points of one store, by the title of the volume."""

    label: str
    curves: dict[str, list[Point]]


@dataclass(frozen=True)
class Axis:
    ticks: Sequence[float]
    is_logarithmic: bool

    def share(self, value: float) -> float:
        """The position of a value, from 0 at the first tick to 1 at the last."""
        scale = math.log if self.is_logarithmic else float
        return (scale(value) - scale(self.ticks[0])) / (scale(self.ticks[-1]) - scale(self.ticks[0]))


def volumes(series: Sequence[Series]) -> list[str]:
    return list(dict.fromkeys(title for store in series for title in store.curves))


def tables(series: Sequence[Series]) -> str:
    lines = []
    for title in volumes(series):
        lines += ["", f"| {title} | offered/s | stored/s | p99, s | failed | idle cores |", "|---|--:|--:|--:|---|--:|"]
        for store in series:
            for point in store.curves.get(title, []):
                p99 = "–" if point["p99"] is None else f"{point['p99']:.2f}"
                failed = ", ".join(f"{count} × {outcome}" for outcome, count in point["failures"].items())
                cells = [store.label, point["offered"], f"{point['rate']:.1f}", p99, failed or 0, point["idle_cores"]]
                lines.append(f"| {' | '.join(map(str, cells))} |")
    return "\n".join(lines)


def rate_axis(highest: float) -> Axis:
    step = next(step for power in range(9) for unit in (1, 2, 5) if 6 * (step := unit * 10**power) > highest)
    return Axis([step * count for count in range(int(highest // step) + 2)], is_logarithmic=False)


def text(x: float, y: float, words: str, anchor: str = "middle", weight: str = "normal") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" font-weight="{weight}">{html.escape(words)}</text>'


def line(number: int, positions: Sequence[tuple[float, float]]) -> Iterator[str]:
    points = " ".join(f"{x:.1f},{y:.1f}" for x, y in positions)
    stroke = f'stroke="{COLORS[number]}" stroke-width="2" stroke-dasharray="{DASHES[number]}"'
    yield f'<polyline points="{points}" fill="none" {stroke}/>'
    for x, y in positions:
        yield f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3" fill="{COLORS[number]}"/>'


def panel(curves: Sequence[list[Point]], field: str, caption: str, vertical: Axis) -> Iterator[str]:
    horizontal = Axis(sorted({point["offered"] for curve in curves for point in curve}), is_logarithmic=True)
    yield text(0, -10, caption, "start")
    yield text(WIDTH / 2, HEIGHT + 36, "offered uploads per second")

    for tick in horizontal.ticks:
        yield text(WIDTH * horizontal.share(tick), HEIGHT + 18, f"{tick:g}")
    for tick in vertical.ticks:
        y = HEIGHT * (1 - vertical.share(tick))
        yield f'<path d="M0 {y:.1f}h{WIDTH}" stroke="#dddddd"/>'
        yield text(-8, y + 4, f"{tick:g}", "end")

    for number, curve in enumerate(curves):
        known = [(point["offered"], point[field]) for point in curve if point[field] is not None]
        yield from line(number, [(WIDTH * horizontal.share(x), HEIGHT * (1 - vertical.share(y))) for x, y in known])


def svg(series: Sequence[Series]) -> str:
    width = 2 * (WIDTH + MARGIN) + MARGIN // 2
    height = 2 * (HEIGHT + MARGIN) + MARGIN
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="sans-serif" '
        'font-size="12">',
        "<title>Stored objects and their p99 against the offered load</title>",
        '<rect width="100%" height="100%" fill="white"/>',
    ]
    for number, store in enumerate(series):
        left = MARGIN + 280 * number
        parts += [*line(number, [(left, 20), (left + 36, 20)]), text(left + 46, 24, store.label, "start")]

    for column, title in enumerate(volumes(series)):
        left = MARGIN + column * (WIDTH + MARGIN)
        curves = [store.curves.get(title, []) for store in series]
        rates = rate_axis(max(point["rate"] for curve in curves for point in curve))
        latencies = Axis([0.001, 0.01, 0.1, 1, 10, 100], is_logarithmic=True)
        panels = [
            panel(curves, "rate", "stored objects per second", rates),
            panel(curves, "p99", "p99 of the stored objects, in seconds", latencies),
        ]

        parts.append(text(left, 62, title, "start", "bold"))
        for row, elements in enumerate(panels):
            parts += [f'<g transform="translate({left} {96 + row * (HEIGHT + MARGIN)})">', *elements, "</g>"]

    return "\n".join([*parts, "</svg>\n"])
