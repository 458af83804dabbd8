#!/usr/bin/env python3
"""Renames each frozen key of the plugin ABI in turn, and checks that the SDK's tests notice.

It edits the sources and restores them, so run it in a clean checkout. Each key takes one build of the SDK.
"""
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TEST = "cargo test --quiet --package cluster-sdk --lib abi::frozen_tests".split()

# The types that are written as JSON. Each of their fields and variants is a key or a value of the ABI.
TYPES = {
    "crates/cluster-sdk/src/instance.rs": ["StartContext"],
    "crates/cluster-sdk/src/local.rs": ["LocalNode", "LocalReportJson"],
    "crates/cluster-sdk/src/diagnosis.rs": ["Check", "CheckResult", "DiagnosisContext", "NodeFields"],
    "crates/cluster-sdk/src/config/error.rs": ["ConfigError"],
    "crates/cluster-sdk/src/abi/loaded_plugin.rs": ["Export"],
}
# Keys that are string literals. `.name` is not part of a record.
LITERALS = {
    "crates/cluster-sdk/src/export.rs": r'"(\w+)(?="(?:: |\.to_owned\(\), json))',
    "cluster-core/src/node.rs": r'(?m)^const \w+: &str = "(\.(?!name)\w+)(?=")',
}


def renamings():
    """Yields a label, a file, and the file's text with one key renamed."""
    for file, types in TYPES.items():
        text = (ROOT / file).read_text()
        for name in types:
            body = re.search(rf"(?s)(?:struct|enum) {name} \{{\n(.*?)\n\}}", text)
            for field in re.finditer(r"(?m)^    (?:pub(?:\(crate\))? )?(\w+)[:,]", body[1]):
                at = body.start(1) + field.start()
                yield f"{name}.{field[1]}", file, f'{text[:at]}#[serde(rename = "renamed")]\n{text[at:]}'

    for file, pattern in LITERALS.items():
        text = (ROOT / file).read_text()
        for key in re.finditer(pattern, text):
            yield f"{file}: {key[1]}", file, f"{text[:key.end()]}_renamed{text[key.end():]}"


def main():
    subprocess.run(TEST, cwd=ROOT, check=True)

    results = []
    for label, file, renamed in list(renamings()):
        original = (ROOT / file).read_text()
        (ROOT / file).write_text(renamed)
        try:
            output = subprocess.run(TEST, cwd=ROOT, capture_output=True, text=True).stdout
        finally:
            (ROOT / file).write_text(original)

        # A compiler error would prove nothing.
        results.append("test result: FAILED" in output)
        print("noticed" if results[-1] else "MISSED ", label, flush=True)

    print(f"{sum(results)} of {len(results)} renamings fail the tests")
    return 0 if all(results) else 1


sys.exit(main())
