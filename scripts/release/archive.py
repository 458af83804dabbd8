#!/usr/bin/env python3
"""Packs a directory: archive.py DIRECTORY NAME.tar.gz. In the archive, the directory is named NAME.

The result depends only on the files and on SOURCE_DATE_EPOCH. The tar of macOS lacks the options for that."""

import gzip
import os
import sys
import tarfile


def normalise(entry):
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    entry.mode = 0o755 if entry.mode & 0o100 else 0o644
    entry.mtime = int(os.environ["SOURCE_DATE_EPOCH"])
    return entry


directory, path = sys.argv[1:]
with gzip.GzipFile(path, "wb", mtime=0) as file, tarfile.open(fileobj=file, mode="w") as archive:
    archive.add(directory, os.path.basename(path).removesuffix(".tar.gz"), filter=normalise)
