"""Result tables in Markdown. scripts/benchmarks.py looks for `MISSED` in them."""

MISSED = "**MISSED**"


def table(header, lines):
    rows = ["| " + " | ".join(cells) + " |" for cells in (header, *lines)]
    return "\n".join([rows[0], "|" + "---|" * len(header), *rows[1:]])


def ratio_goal(ratio, ratio_max):
    return marked(f"ratio ≤ {ratio_max:g}", ratio <= ratio_max)


def marked(text, is_reached):
    return text if is_reached else f"{text} {MISSED}"
