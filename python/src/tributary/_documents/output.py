"""The folder of texts, and its log of which files the conversion wrote. No other file is ever replaced or deleted.

A text is logged with its hash before it is written, so a conversion can be interrupted anywhere. A file belongs to the
conversion only while its content has a logged hash.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .text import Refused

#: The programs do not read hidden files as records.
LOG, _PARTIAL = ".conversion.jsonl", ".conversion.partial"


class FolderError(Exception):
    """The whole conversion fails. The message names the remedy."""


@dataclass
class Entry:
    """A line of the log: a document with its text, or with the reason why it has none."""

    file: str
    problem: str = ""
    left_out: dict[str, int] = field(default_factory=dict)
    text: str = ""
    text_sha256: str = ""
    #: The hash of the converter and the document.
    input_sha256: str = ""
    #: Whether a refused entry is a folder, and so stands for an unknown number of documents.
    is_folder: bool = False
    #: The bytes of ``file``, which need not be UTF-8, and the document's hash. A node finds outdated texts by them.
    file_hex: str = ""
    file_sha256: str = ""


def hash_file(path: Path) -> str:
    """The SHA-256 of the file's content."""
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while block := file.read(1 << 20):
            digest.update(block)
    return digest.hexdigest()


class Output:
    """The folder, which stays locked until the process ends."""

    def __init__(self, root: Path, source: Path, replace: bool) -> None:
        self.root, self._header = root, {"format": 1, "folder": str(source)}
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            fcntl.lockf(os.open(root / ".conversion.lock", os.O_WRONLY | os.O_CREAT, 0o600), fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise FolderError(f"another conversion is writing to {root}: wait until it has finished") from None
        #: The intact texts that a conversion has written, by name.
        self.owned = {entry.text: entry for entry in self._read_log(replace) if self._is_intact(entry)}
        self.save_log([])

    def write(self, entry: Entry, text: bytes, mode: int) -> None:
        """Writes a text atomically, unless it is there already. Raises ``Refused`` if another file is in its place."""
        path, earlier = self.root / entry.text, self.owned.get(entry.text)
        if len(os.fsencode(path.name)) > os.pathconf(self.root, "PC_NAME_MAX"):
            raise Refused("has too long a name: shorten it")
        is_owned = earlier is not None and self._is_intact(earlier)
        if not self._is_inside(path) or (os.path.lexists(path) and not is_owned):
            raise Refused("would replace a file that was edited or that the conversion did not write: move that file away")
        entry.text_sha256 = hashlib.sha256(text).hexdigest()
        with (self.root / LOG).open("a", encoding="ascii") as log:
            log.write(json.dumps(asdict(entry)) + "\n")
        if not self._is_intact(entry):
            path.parent.mkdir(parents=True, exist_ok=True)
            self._replace(path, text, mode)
        self.owned[entry.text] = entry

    def remove(self, name: str) -> bool:
        """Deletes a text if the conversion wrote it, and then its folders if they are empty. Returns whether it did."""
        entry = self.owned.pop(name, None)
        if entry is None or not self._is_intact(entry):
            return False
        (self.root / name).unlink()
        with suppress(OSError):
            for folder in list(Path(name).parents)[:-1]:
                (self.root / folder).rmdir()
        return True

    def save_log(self, refused: Iterable[Entry]) -> None:
        """Rewrites the log with one line for each file."""
        entries = sorted([*self.owned.values(), *refused], key=lambda entry: entry.file)
        lines = "".join(json.dumps(line) + "\n" for line in [self._header, *map(asdict, entries)])
        self._replace(self.root / LOG, lines.encode(), 0o600)

    def _read_log(self, replace: bool) -> list[Entry]:
        try:
            # An interruption may leave a last line without its end.
            header, *lines = map(json.loads, (self.root / LOG).read_bytes().split(b"\n")[:-1])
            if header != self._header and not replace:
                raise FolderError(
                    f"{self.root} holds the texts of {header['folder']}: choose another --out, or give --replace"
                )
            return [Entry(**line) for line in lines]
        except FileNotFoundError:
            return []
        except (ValueError, TypeError, KeyError):
            raise FolderError(f"{self.root / LOG} is damaged: move {self.root} away, and convert again") from None

    def _is_inside(self, path: Path) -> bool:
        """Whether a path stays in the folder, and leads through no link or file."""
        is_direct = path.is_relative_to(self.root) and os.path.realpath(path) == str(path)
        return is_direct and not any(parent.is_file() for parent in path.parents)

    def _is_intact(self, entry: Entry) -> bool:
        path = self.root / entry.text
        return self._is_inside(path) and path.is_file() and hash_file(path) == entry.text_sha256

    def _replace(self, path: Path, content: bytes, mode: int) -> None:
        partial = self.root / _PARTIAL
        partial.unlink(missing_ok=True)
        with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        partial.replace(path)
