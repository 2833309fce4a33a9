"""Remembers the hashes of files with their metadata, so that a conversion reads only the files that may have changed."""

from __future__ import annotations

import hashlib
import json
import os
import stat
import time
from pathlib import Path

#: A file that changed more recently could change again without getting another timestamp. FAT counts in two seconds.
SETTLE_NANOSECONDS = 2_000_000_000


class Hashes:
    """A cache whose loss costs only time. Only the system sets a file's ctime, so restoring its mtime hides no change."""

    def __init__(self, saved: Path) -> None:
        try:
            self._saved = {path: entry for path, entry in json.loads(saved.read_bytes()).items() if isinstance(entry, str)}
        except (FileNotFoundError, ValueError, AttributeError):
            self._saved = {}
        self._used: dict[str, str] = {}

    def find(self, path: str) -> str:
        """The SHA-256 of a regular file, or nothing for a folder, link or special file. Raises ``OSError``."""
        status = os.lstat(path)
        if not stat.S_ISREG(status.st_mode):
            return ""
        stamp = f"{status.st_size} {status.st_mtime_ns} {status.st_ctime_ns} {status.st_ino} "
        entry = self._used.get(path) or self._saved.get(path, "")
        if not entry.startswith(stamp):
            is_settled = abs(time.time_ns() - status.st_ctime_ns) >= SETTLE_NANOSECONDS
            entry = stamp + _hash_file(path)
            if not is_settled:
                return entry[len(stamp) :]
        self._used[path] = entry
        return entry[len(stamp) :]

    def changes(self) -> bytes | None:
        """What to save for the next conversion, unless that is saved already."""
        return None if self._used == self._saved else json.dumps(self._used).encode()


def _hash_file(path: str) -> str:
    digest = hashlib.sha256()
    with open(path, "rb", buffering=0) as file:
        while block := file.read(1 << 16):
            digest.update(block)
    return digest.hexdigest()
