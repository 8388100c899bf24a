"""Formats the table of a plan, and draws the timelines of a round."""

from html import escape
from statistics import median

from .drivers import LIBRARIES
from .verdict import MEASURES, worse

# The colour of each kind of span, and its top and height within a row.
STYLES = {
    "leader": ("#009e73", 0, 6),
    "not serving": ("#bbbbbb", 0, 6),
    "fault": ("#f3b9a0", 6, 12),
    "stall": ("#882255", 0, 18),
    "disconnect": ("#dddddd", 0, 18),
    "read": ("#0072b2", 1, 3),
    "write": ("#e69f00", 4, 3),
    "event": ("#56b4e9", 8, 3),
    "stale cache": ("#cc79a7", 11, 3),
    "dead lock": ("#999933", 15, 3),
    "error": ("#d50000", 0, 8),
    "lost session": ("#000000", 0, 18),
}
LABELS = {"dead lock": "dead holder's lock", "stall": "machine stalls"}
WAITS = {it.kind for it in MEASURES.values() if not it.is_count}
SHORTEST_WAIT_S = 0.2
# The layout, in pixels.
LEFT, TOP, ROW, PANEL, GAP = 100, 105, 21, 620, 30


def table(rounds):
    """Return the medians. A disadvantage of keepright is bold, and an advantage is in italics."""
    marks = dict.fromkeys(worse(rounds, "keepright", "ZooKeeper"), "**")
    marks |= dict.fromkeys(worse(rounds, "ZooKeeper", "keepright"), "_")

    def cell(key):
        sides = [[it[system].values.get(key) for it in rounds] for system in rounds[0]]
        if any(None in values for values in sides):
            return "-"
        mark = marks.get(key, "")
        return mark + " / ".join(f"{round(median(values), 3):.3g}" for values in sides) + mark

    rows = [[" / ".join(rounds[0]), *LIBRARIES], ["---"] * (1 + len(LIBRARIES))]
    for name, measure in MEASURES.items():
        label = name if measure.is_count else f"{name}, s"
        rows.append([label, *(cell((name, library)) for library in LIBRARIES)])
    widths = [max(map(len, column)) for column in zip(*rows)]
    return "\n".join(f"| {' | '.join(map(str.ljust, row, widths))} |" for row in rows)


def drawing(title, plan, results):
    """Return an SVG image with the two timelines side by side, on the same scale."""
    rows = {("machine", 0): "machine"}
    for server in plan["servers"]:
        role = "observer" if server["observer"] else "server"
        rows["server", server["id"]] = f"{role} {server['id']}"
    rows |= {(name, home): f"{name} at {home}" for home in plan["homes"] for name in LIBRARIES}
    tops = {row: TOP + ROW * number for number, row in enumerate(rows)}
    seconds = max(span.end for result in results.values() for span in result.spans)
    width = LEFT + 2 * (PANEL + GAP)
    height = TOP + ROW * len(rows) + 10
    note = f"Waits below {SHORTEST_WAIT_S} s are omitted. Point at a bar for its details."
    parts = [box(0, 0, width, height, "white"), text(10, 20, f"{title}. {note}", 14)]
    left = 10
    for kind, (colour, _, _) in STYLES.items():
        label = LABELS.get(kind, kind)
        parts += [box(left, 36, 14, 10, colour), text(left + 18, 45, label)]
        left += 40 + 6.5 * len(label)
    parts += [text(10, tops[row] + 13, label) for row, label in rows.items()]
    for number, (system, result) in enumerate(results.items()):
        parts.append(f'<g transform="translate({LEFT + number * (PANEL + GAP)})">')
        parts += [text(0, TOP - 28, system, 16), *panel(result.spans, tops, seconds), "</g>"]
    attributes = f'viewBox="0 0 {width} {height}" font-family="sans-serif"'
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" {attributes}>', *parts, "</svg>"])


def panel(spans, tops, seconds):
    scale = PANEL / seconds
    for second in range(0, int(seconds) + 1, 10 if seconds > 30 else 2):
        yield box(second * scale, TOP - 4, 0.5, ROW * len(tops), "#cccccc")
        yield text(second * scale, TOP - 8, f"{second} s")
    for (actor, _), top in tops.items():
        yield box(0, top - 2, PANEL, 0.5, "black" if actor == next(iter(LIBRARIES)) else "#dddddd")
    for kind, (colour, offset, height) in STYLES.items():
        for span in spans:
            if span.kind != kind or kind in WAITS and span.seconds < SHORTEST_WAIT_S:
                continue
            top = tops[span.actor, span.home] + offset
            length = max(span.seconds * scale, 1.5)
            hint = f"{kind} {span.detail}: {span.start:.2f} s to {span.end:.2f} s"
            yield box(span.start * scale, top, length, height, colour, hint)
            if kind == "fault":
                yield text(span.start * scale, top + 9, span.detail[: int(length / 5)], 9)


def box(x, y, width, height, colour, hint=""):
    place = f'x="{x:.1f}" y="{y}" width="{width:.1f}" height="{height}"'
    return f'<rect {place} fill="{colour}"><title>{escape(hint)}</title></rect>'


def text(x, y, content, size=12):
    return f'<text x="{x:.1f}" y="{y}" font-size="{size}">{escape(content)}</text>'
