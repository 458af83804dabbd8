"""The time to report a death against the longest outage survived, as SVG.

The plot has its own background, so it is readable on dark pages too.
"""

import math

# Each program's color, and where its labels go: their anchor, and their offset from the point in pixels.
SERIES = {
    "cluster-host": ("#1f65a8", "start", (8, 14)),
    "memberlist": ("#c2570a", "end", (-8, -6)),
}
# In pixels.
WIDTH = 680
HEIGHT = 520
LEFT = 60
RIGHT = WIDTH - 30
TOP = 70
BOTTOM = HEIGHT - 55


class Axes:
    """Converts seconds to pixels. Both axes begin at zero."""

    def __init__(self, points):
        # The margin leaves room for a label.
        self.outage_max = math.ceil(max(point.outage for point in points) + 0.2)
        self.death_max = math.ceil(max(point.death for point in points) + 0.2)

    def x(self, seconds):
        return round(LEFT + (RIGHT - LEFT) * seconds / self.outage_max)

    def y(self, seconds):
        return round(BOTTOM - (BOTTOM - TOP) * seconds / self.death_max)


def render(points):
    """Returns the plot for a list of `tuning.Point`."""
    axes = Axes(points)
    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}" height="{HEIGHT}" '
        'font-family="sans-serif" font-size="13">',
        '<rect width="100%" height="100%" fill="white"/>',
        text(LEFT, 26, "Faster detection means less tolerance for outages", 'font-weight="bold" font-size="15"'),
        text(LEFT, 47, "Each point is one setting. Lower and further right is better."),
        *grid(axes),
    ]
    for index, program in enumerate(SERIES):
        elements += legend(program, TOP + 22 + 20 * index)
        elements += curve(axes, program, [point for point in points if point.program == program])
    return "\n".join([*elements, "</svg>\n"])


def grid(axes):
    for seconds in range(axes.outage_max + 1):
        yield f'<path d="M{axes.x(seconds)} {TOP}V{BOTTOM}" stroke="#ddd"/>'
        yield text(axes.x(seconds), BOTTOM + 18, f"{seconds} s", 'text-anchor="middle"')
    for seconds in range(axes.death_max + 1):
        yield f'<path d="M{LEFT} {axes.y(seconds)}H{RIGHT}" stroke="#ddd"/>'
        yield text(LEFT - 8, axes.y(seconds) + 4, f"{seconds} s", 'text-anchor="end"')

    yield text((LEFT + RIGHT) // 2, HEIGHT - 14, "Longest network outage that nobody reported", 'text-anchor="middle"')
    upright = 'text-anchor="middle" transform="rotate(-90)"'
    yield text(-(TOP + BOTTOM) // 2, 20, "Time until all survivors report a death (median)", upright)


def legend(program, y):
    color, _, _ = SERIES[program]
    yield f'<circle cx="{LEFT + 20}" cy="{y - 4}" r="4.5" fill="{color}"/>'
    yield text(LEFT + 32, y, program, f'fill="{color}" font-weight="bold"')


def curve(axes, program, points):
    color, anchor, (label_x, label_y) = SERIES[program]
    positions = [(axes.x(point.outage), axes.y(point.death)) for point in points]
    corners = " ".join(f"{x},{y}" for x, y in positions)
    yield f'<polyline points="{corners}" fill="none" stroke="{color}" stroke-width="1.5"/>'

    for point, (x, y) in zip(points, positions):
        yield f'<circle cx="{x}" cy="{y}" r="4.5" fill="{color}"/>'
        yield text(x + label_x, y + label_y, point.setting, f'text-anchor="{anchor}" fill="{color}"')


def text(x, y, content, attributes=""):
    return f'<text x="{x}" y="{y}" {attributes}>{content}</text>'
