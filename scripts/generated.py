"""Writes measured results into a page of the guide."""

import datetime
import os
import re
import subprocess


def fill(page, sections):
    """Replaces the text between `<!-- generated: NAME -->` and `<!-- end -->` with `sections[NAME]`."""
    marked = re.compile(r"(<!-- generated: (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)
    page.write_text(marked.sub(lambda match: f"{match[1]}\n{sections[match[2]]}\n\n{match[3]}", page.read_text()))


def versions():
    """Returns a sentence with the date, the commit and the machine."""
    commit = output("git", "rev-parse", "--short", "HEAD")
    if output("git", "status", "--porcelain", "--", ":!*.md", ":!docs"):
        commit += " with local changes"
    rust = output("rustc", "--version").split()[1]
    linux = re.match(r"[\d.]+", os.uname().release)[0]
    return f"Results of {datetime.date.today()}: commit {commit}, Rust {rust}, Linux {linux}, {os.cpu_count()} cores."


def output(*command):
    return subprocess.check_output(command, text=True).strip()
