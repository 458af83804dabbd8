"""The files and commands that the guides show."""

import re

from tests.lab import ROOT


def example(name: str) -> str:
    """Returns the page of an example, for `block`."""
    return f"../../examples/{name}/README.md"


def block(page: str, containing: str) -> str:
    """Returns the first block of a guide that contains a text."""
    blocks = re.findall(r"^```\w[^\n]*\n(.*?)^```$", (ROOT / "docs/guides" / page).read_text(), re.M | re.S)
    return next(text for text in blocks if containing in text).replace("sudo ", "")
