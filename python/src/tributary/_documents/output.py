"""The folder of texts, and its log of which files the conversion wrote. No other file is ever replaced or deleted.

A text is logged with its hash before it is written, so a conversion can be interrupted anywhere. A file belongs to the
conversion only while its content has a logged hash. A conversion that finds no change writes nothing that a node would notice.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from .hashes import Hashes
from .text import Refused

#: The programs do not read hidden files as records.
LOG = ".conversion.jsonl"
#: The programs leave this folder out of a dataset's version, because a document's metadata can change without its text.
CACHE = ".conversion.cache"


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
    #: The hash of the converter and the document, and of the limits if the converter has refused it.
    input_sha256: str = ""
    #: Whether a refused entry is a folder, and so stands for an unknown number of documents.
    is_folder: bool = False
    #: The bytes of ``file``, which need not be UTF-8, and the document's hash. A node finds outdated texts by them.
    file_hex: str = ""
    file_sha256: str = ""


def list_files(folder: str) -> Iterator[str]:
    """The relative paths of all entries but hidden files, Word's lock files and the subfolders that can be listed."""
    for entry in list(os.scandir(folder)):
        if entry.name.startswith((".", "~$")) or entry.name.lower() in ("desktop.ini", "thumbs.db"):
            continue
        if entry.is_dir(follow_symlinks=False) and os.access(entry, os.R_OK | os.X_OK):
            yield from (f"{entry.name}/{name}" for name in list_files(entry.path))
        else:
            yield entry.name


class Output:
    """The folder, which stays locked until the process ends."""

    def __init__(self, root: Path, source: Path, replace: bool) -> None:
        self.root, self._header = root, {"format": 1, "folder": str(source)}
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            fcntl.lockf(os.open(root / ".conversion.lock", os.O_WRONLY | os.O_CREAT, 0o600), fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise FolderError(f"another conversion is writing to {root}: wait until it has finished") from None
        (root / CACHE).mkdir(mode=0o700, exist_ok=True)
        self.hashes = Hashes(root / CACHE / "hashes.json")
        entries, is_tidy = self._read_log(replace)
        self._logged, present = entries if is_tidy else None, set(list_files(str(root)))
        #: The intact texts that a conversion has written, by name. A listed path leads through no link.
        self.owned = {entry.text: entry for entry in entries if entry.text in present and self._has_hash(entry)}
        #: The files among the texts that no conversion has written.
        self.foreign = present - self.owned.keys()
        #: The refused documents, by name.
        self.refused = {entry.file: entry for entry in entries if entry.problem}
        self._written: list[Entry] = []

    def write(self, entry: Entry, text: bytes, mode: int) -> None:
        """Writes a text atomically, unless it is there already. Raises ``Refused`` if another file is in its place."""
        path, earlier = self.root / entry.text, self.owned.get(entry.text)
        if len(os.fsencode(path.name)) > os.pathconf(self.root, "PC_NAME_MAX"):
            raise Refused("has too long a name: shorten it")
        is_owned = earlier is not None and self._is_intact(earlier)
        if not self._is_inside(entry.text) or (os.path.lexists(path) and not is_owned):
            raise Refused("would replace a file that was edited or that the conversion did not write: move that file away")
        entry.text_sha256 = hashlib.sha256(text).hexdigest()
        if not self._written:
            self._save_log()
        self._written.append(entry)
        with (self.root / LOG).open("a", encoding="ascii") as log:
            log.write(json.dumps(vars(entry)) + "\n")
        if not (is_owned and self._has_hash(entry)):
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

    def finish(self) -> None:
        """Rewrites the log with one line for each file, and saves the hashes."""
        self._save_log()
        # The texts have mostly settled by now, so the next conversion need not read them.
        for entry in self._written:
            self._has_hash(entry)
        if hashes := self.hashes.changes():
            self._replace(self.root / CACHE / "hashes.json", hashes, 0o600)

    def _save_log(self) -> None:
        entries = sorted([*self.owned.values(), *self.refused.values()], key=lambda entry: entry.file)
        if entries != self._logged or self._written:
            log = "".join(json.dumps(line) + "\n" for line in [self._header, *map(vars, entries)])
            self._replace(self.root / LOG, log.encode(), 0o600)

    def _read_log(self, replace: bool) -> tuple[list[Entry], bool]:
        """Returns the entries, and whether more can be appended to them."""
        try:
            # An interruption may leave a last line without its end.
            *whole, rest = (self.root / LOG).read_text("ascii").split("\n")
            header, *lines = map(json.loads, whole)
            is_same_folder = os.path.realpath(header["folder"]) == os.path.realpath(str(self._header["folder"]))
            if not replace and not (is_same_folder and header["format"] == self._header["format"]):
                raise FolderError(
                    f"{self.root} holds the texts of {header['folder']}: choose another --out, or give --replace"
                )
            return [Entry(**line) for line in lines], header == self._header and not rest
        except FileNotFoundError:
            return [], False
        except (ValueError, TypeError, KeyError):
            raise FolderError(f"{self.root / LOG} is damaged: move {self.root} away, and convert again") from None

    def _is_inside(self, name: str) -> bool:
        """Whether the folders of a text lead through no link or file."""
        path = str(self.root)
        for folder in name.split("/")[:-1]:
            path += f"/{folder}"
            with suppress(FileNotFoundError):
                if not stat.S_ISDIR(os.lstat(path).st_mode):
                    return False
        return True

    def _is_intact(self, entry: Entry) -> bool:
        return self._is_inside(entry.text) and self._has_hash(entry)

    def _has_hash(self, entry: Entry) -> bool:
        try:
            return self.hashes.find(f"{self.root}/{entry.text}") == entry.text_sha256 != ""
        except FileNotFoundError:
            return False

    def _replace(self, path: Path, content: bytes, mode: int) -> None:
        partial = self.root / CACHE / "partial"
        partial.unlink(missing_ok=True)
        with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        partial.replace(path)
