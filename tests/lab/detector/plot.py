"""A bar chart of the detection times, as SVG. It has its own background, so it is readable on dark pages too."""

from tests.lab.detector.results import format_figure

FAULTS = {"hole": "Power loss", "kill": "kill -9", "stop": "Frozen process"}
SERIES = {
    "gossip": ("cluster-host, gossip", "steelblue"),
    "list": ("cluster-host, fixed list", "lightskyblue"),
    "serf": ("Serf", "darkorange"),
}
# In pixels.
WIDTH = 640
BARS_LEFT = 190
BAR_WIDTH_MAX = 380
BAR_PITCH = 16
GROUP_GAP = 12


def render(results):
    """Returns the chart, or None if no death was measured."""
    groups = {}
    for step, fault in FAULTS.items():
        for size in results.sizes():
            figures = {setup: results.figure(setup, size, step, "seconds") for setup in SERIES}
            if bars := {setup: figure for setup, figure in figures.items() if figure}:
                groups[f"{fault}, {size} nodes"] = bars
    if not groups:
        return None
    longest = max(figure.value for bars in groups.values() for figure in bars.values())

    elements = ['<text x="12" y="24" font-weight="bold">Seconds until all survivors report a dead node (median)</text>']
    for index, (label, colour) in enumerate(SERIES.values()):
        x = BARS_LEFT + 175 * index
        elements.append(f'<rect x="{x}" y="38" width="12" height="12" fill="{colour}"/>')
        elements.append(f'<text x="{x + 17}" y="49">{label}</text>')
    y = 66
    for label, bars in groups.items():
        middle = y + BAR_PITCH * len(bars) // 2 + 4
        elements.append(f'<text x="{BARS_LEFT - 8}" y="{middle}" text-anchor="end">{label}</text>')
        for setup, figure in bars.items():
            width = max(1, round(BAR_WIDTH_MAX * figure.value / longest))
            elements.append(
                f'<rect x="{BARS_LEFT}" y="{y}" width="{width}" height="{BAR_PITCH - 2}" fill="{SERIES[setup][1]}"/>'
                f'<text x="{BARS_LEFT + width + 6}" y="{y + 12}">{format_figure(figure, "")}</text>'
            )
            y += BAR_PITCH
        y += GROUP_GAP

    font = 'font-family="sans-serif" font-size="13"'
    start = f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y}" {font}>'
    return "\n".join([start, '<rect width="100%" height="100%" fill="white"/>', *elements, "</svg>\n"])
