#!/usr/bin/env python3
"""Fails if a page of the built site links to a file or an anchor that the site doesn't have.

scripts/site/check_links.py DIRECTORY
"""

import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    """The anchors and links in an HTML file."""

    def __init__(self, path):
        super().__init__()
        self.anchors = set()
        self.links = []
        self.feed(path.read_text())

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.anchors.add(value)
            elif name in ("href", "src") and tag != "base":
                self.links.append(value)


def main():
    site = Path(sys.argv[1]).resolve()
    pages = {path: Page(path) for path in sorted(site.rglob("*.html"))}
    if not pages:
        sys.exit(f"error: {site} has no pages")

    broken = []
    for path, page in pages.items():
        broken += [f"{path.relative_to(site)}: {link}" for link in page.links if is_broken(link, path, pages, site)]
    if broken:
        sys.exit("error: these links are broken:\n" + "\n".join(broken))
    print(f"The links on {len(pages)} pages work. Open {site / 'index.html'}")


def is_broken(link, source, pages, site):
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return False
    target = (source.parent / unquote(url.path)).resolve() if url.path else source
    if not target.is_relative_to(site) or not target.exists():
        return True
    return bool(url.fragment) and target in pages and unquote(url.fragment) not in pages[target].anchors


if __name__ == "__main__":
    main()
