#!/usr/bin/env python3
"""Checks the wording of all files, and the length of sentences in the README and the guide. See "Writing" in CONTRIBUTING.md."""

import os
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SENTENCE_WORDS_MAX = 25
GUIDE = re.compile(r"README\.md|docs/.*\.md")
# Recordings and texts of other authors, and this list of words.
EXEMPT = re.compile(r"tests/fixtures/.*(?<!\.md)|(.*/)?(LICENSE|Cargo\.lock)|scripts/wording\.py")
GENERATED_DIRECTORY = re.compile(r"\.git|dist|(.*/)?(target|_build|deps)")

# Patterns, and what to write instead. They also apply to the words of names in snake case.
BANNED = {
    # `nobody` is also the name of a user.
    r"(?<!:)nobody(?![\"`\\])|somebody|everybody|anybody|whoever|whom": "no node, another process, any client",
    r"(?-i:(?<![\w,] )Who (has|is|does|can|may|\w+s))": "a noun as the subject",
    r"says|said|tells|told|hears?|heard": "reports, prints, logs, receives",
    r"asked": "requested, called",
    r"mend(s|ed)?|remed(y|ies)": "fix",
    r"anew": "again",
    r"for ever": "indefinitely",
    r"beside": "next to",
    r"at once": "immediately, at the same time",
    r"mistakes?": "error",
    r"vouch\w*": "report",
    r"rungs?|ladder|verdicts?|conclusions?|hearsay|lapsed": "check, result",
    r"unclaimed": "unmanaged",
    r"signs? of life": "heartbeat, renewal, ack, keep-alive",
    r"goodbyes?|farewells?": "leave message, cleanup",
    r"lets? go": "remove",
    r"strangers?|(plugins|strategies) of others": "third-party plugins",
    r"links? (is |are )?(up|down|lost)|(live|lost|hidden) links?": "connection",
    r"is (not )?well": "is healthy",
    r"at 3 a\.?m": "troubleshooting",
}
ANY_BANNED = re.compile(r"\b(?:" + "|".join(BANNED) + r")\b", re.IGNORECASE)


def main():
    problems = []
    for name, text in files():
        found = list(banned_words(text))
        if GUIDE.fullmatch(name):
            found += long_sentences(text)
        problems += [f"{name}:{line}: {problem}" for line, problem in sorted(found)]
    for problem in problems:
        print(problem)
    return 1 if problems else 0


def files():
    """Yields the name and the content of each text file."""
    for directory, subdirectories, names in os.walk(ROOT):
        parent = Path(directory).relative_to(ROOT)
        subdirectories[:] = sorted(name for name in subdirectories if not GENERATED_DIRECTORY.fullmatch(str(parent / name)))
        for path in sorted(Path(directory, name) for name in names):
            name = str(path.relative_to(ROOT))
            if path.is_file() and not EXEMPT.fullmatch(name):
                content = path.read_bytes()
                if b"\0" not in content:
                    yield name, content.decode(errors="replace")


def banned_words(text):
    for match in ANY_BANNED.finditer(text.replace("_", " ")):
        instead = next(instead for pattern, instead in BANNED.items() if re.fullmatch(pattern, match[0], re.IGNORECASE))
        yield line_of(text, match.start()), f'"{match[0]}" is not allowed; use: {instead}'


def long_sentences(markdown):
    """Yields sentences with too many words. A code span is one word. Each table cell and list item starts a sentence."""
    prose = replace(r"(?ms)^```.*?^```$|<!--.*?-->", "", markdown)
    prose = replace(r"(?s)(`+).+?\1", "CODE", prose)
    prose = replace(r"\]\([^)]*\)", "]", prose)
    start = 0
    for end in re.finditer(r"[.!?][*)\"]*\s|[|·]|\n\n|\n *(-|\d+\.) |\Z", prose):
        words = [word for word in prose[start : end.start()].split() if re.search(r"\w", word)]
        if len(words) > SENTENCE_WORDS_MAX:
            yield line_of(prose, end.start()), f'"{" ".join(words[:6])} …" has {len(words)} words; split the sentence'
        start = end.end()


def replace(pattern, replacement, text):
    """Replaces a pattern, and preserves the line numbers."""
    return re.sub(pattern, lambda match: "\n" * match[0].count("\n") + replacement, text)


def line_of(text, offset):
    return text.count("\n", 0, offset) + 1


if __name__ == "__main__":
    sys.exit(main())
