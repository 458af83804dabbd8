#!/usr/bin/env python3
"""An mdBook preprocessor that adapts the pages, which are written for the repository, to the site.

The protocol is at https://rust-lang.github.io/mdBook/for_developers/preprocessors.html.
"""

import json
import os
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
REPOSITORY = re.search(r'^repository = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.M)[1]

# Code is matched too, so that nothing inside it is mistaken for a link.
MARKUP = re.compile(
    r"(?P<setup>^<!-- sh\n.*?^-->$)"
    r"|^(?P<fence>```\w*)[^\n]*(?P<code>\n.*?^```$)"
    r"|`[^`\n]*`"
    r"|\]\((?P<file>[^()#:\s]+)(?P<anchor>#[^()\s]*)?\)",
    re.M | re.S,
)


def main():
    # mdBook first asks whether we support its renderer.
    if sys.argv[1:2] == ["supports"]:
        return
    _context, book = json.load(sys.stdin)
    for chapter in chapters(book["items"]):
        chapter["content"] = adapt(chapter["content"], DOCS / chapter["source_path"], destination)
    json.dump(book, sys.stdout)


def chapters(items):
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def adapt(text, page, redirect):
    """Removes the setup blocks and block options, which are only for the tests, and redirects links."""

    def replace(match):
        if match["setup"]:
            return ""
        if match["fence"]:
            return match["fence"] + match["code"]
        if match["file"]:
            return f"]({redirect(match['file'], page)}{match['anchor'] or ''})"
        return match[0]

    return MARKUP.sub(replace, text)


def destination(link, page):
    """Returns where a relative link leads on the site. Files that aren't part of it are shown in the repository."""
    target = (page.parent / link).resolve()
    if not target.exists():
        sys.exit(f"error: {page.relative_to(ROOT)} links to {link}, which doesn't exist")
    if target == DOCS / "README.md":
        return os.path.relpath(DOCS / "index.md", page.parent)
    if target.is_relative_to(DOCS):
        return link
    return f"{REPOSITORY}/blob/main/{target.relative_to(ROOT)}"


if __name__ == "__main__":
    main()
