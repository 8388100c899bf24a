"""Draws the results of the ordinary load against its rate."""

import statistics

from harness import packages


def draw(file, tables):
    """Draw one row of charts for each table. A table maps each rate to its rounds."""
    figure = packages.load("charts", "matplotlib.figure").Figure((12, 7), layout="constrained")
    rows = figure.subplots(len(tables), 3, squeeze=False, sharex=True)
    for charts, (title, table) in zip(rows, tables.items()):
        systems = list(next(iter(table.values()))[0])
        for column, chart in enumerate(charts):
            for system in systems:
                values = [
                    [list(it[system].values())[column] for it in rounds]
                    for rounds in table.values()
                ]
                chart.plot(list(table), list(map(statistics.median, values)), "o-", label=system)
                chart.fill_between(list(table), [*map(min, values)], [*map(max, values)], alpha=0.2)
            label = ["CPU time per write, µs", "median latency, ms", "p99 latency, ms"][column]
            chart.set(title=title, xlabel="offered writes per second", ylabel=label, xscale="log")
            chart.set_ylim(bottom=0)
    rows[0][0].legend()
    # The book includes this file. It is much smaller with text than with the outlines of letters.
    with packages.load("charts", "matplotlib").rc_context({"svg.fonttype": "none"}):
        figure.savefig(file)
