"""Brings a folder of texts up to date with a folder of documents, and reports what was refused or left out."""

from __future__ import annotations

import hashlib
import os
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from .formats import load_readers, text_name
from .output import LOG, Entry, FolderError, Output, list_files
from .text import SCANNED, UNKNOWN, UNKNOWN_CHARACTERS, UNREADABLE, Refused
from .worker import Result, convert_files, describe_failure

#: The number of files that are named for one problem. The log names all.
MAX_NAMED = 10
PROGRESS_SECONDS = 30
#: The omissions that get a warning, each with its remedy.
_REMEDIES = dict.fromkeys((SCANNED, UNREADABLE), "to include them, run `ocrmypdf --force-ocr`")
_REMEDIES[UNKNOWN_CHARACTERS] = f"each is written as {UNKNOWN}. To include them, export the file to PDF"


@dataclass
class Request:
    """The options of ``tributary convert``, and the versions of the libraries."""

    folder: str
    out: str
    replace: bool
    max_seconds: int
    max_memory: int
    versions: dict[str, str]


def convert_folder(request: Request) -> str:
    """Converts new and changed files, removes outdated texts, prints warnings, and returns a summary."""
    source, out = Path(request.folder).resolve(), Path(request.out).resolve()
    if out.is_relative_to(source) or source.is_relative_to(out):
        raise FolderError(f"{request.out} and {request.folder} overlap: choose an --out beside the documents")
    names = sorted(list_files(str(source)))
    if not names and not request.replace:
        raise FolderError(
            f"{request.folder} has no files, so nothing was changed: check that it is mounted, or give --replace to "
            "remove its texts"
        )
    # The log keeps the path's links, so that a node notices when one comes to lead to other documents.
    given = Path(os.path.abspath(request.folder))
    update = _Update(source, Output(out, given if given.resolve() == source else source, request.replace), request)
    update.run(names)
    output, counts = update.output, update.counts
    refused = sorted(output.refused.values(), key=lambda entry: entry.file)
    _print_warnings(output, refused)
    if names and not output.owned:
        raise FolderError(f"no file in {request.folder} could be converted: {refused[0].file!r} {refused[0].problem}")
    changes = ", ".join(f"{counts[change]} {change}" for change in ("new", "changed", "unchanged", "removed"))
    lines = [f"{request.out}: texts of {len(output.owned)} of {_files(len(names))} ({changes}); {len(refused)} refused"]
    for kind in sorted({kind for entry in output.owned.values() for kind in entry.left_out}):
        amounts = [entry.left_out[kind] for entry in output.owned.values() if kind in entry.left_out]
        lines.append(f"left out {kind}: {sum(amounts)} in {_files(len(amounts))}")
    return "\n".join([*lines, f"{Path(request.out, LOG)} has the details for each file"])


class _Update:
    """One conversion of a folder."""

    def __init__(self, source: Path, output: Output, request: Request) -> None:
        self.output, self._source, self._limits = output, source, (request.max_seconds, request.max_memory)
        #: How many texts are new, changed, unchanged and removed.
        self.counts: Counter[str] = Counter()
        # An upgrade of the filters or the libraries converts every file again.
        sources = b"".join(path.read_bytes() for path in sorted(Path(__file__).parent.rglob("*.py")))
        self._converter = hashlib.sha256(sources + repr(request.versions).encode()).digest()
        self._waiting: dict[str, Entry] = {}

    def run(self, names: list[str]) -> None:
        """Brings the texts and the log up to date with these documents."""
        output = self.output
        self.counts["removed"] = sum(map(output.remove, output.owned.keys() - set(map(text_name, names))))
        output.refused = {name: output.refused[name] for name in names if name in output.refused}
        for name, result in convert_files(self._source, self._find_outdated(names), *self._limits):
            self._store(self._waiting.pop(name), result)
        output.finish()

    def _find_outdated(self, names: list[str]) -> Iterator[str]:
        """Yields the files whose text or refusal does not follow from their present content."""
        last_note, is_loaded = time.monotonic(), False
        for done, name in enumerate(names):
            if time.monotonic() > last_note + PROGRESS_SECONDS:
                print(f"note: {done - len(self._waiting)} of {len(names)} files are done", file=sys.stderr)
                last_note = time.monotonic()
            entry = Entry(name, text=text_name(name), file_hex=os.fsencode(name).hex())
            try:
                entry.file_sha256 = self._hash_document(name)
            except Refused as refusal:
                entry.is_folder = os.path.isdir(self._source / name)
                self._refuse(entry, str(refusal), "")
                continue
            entry.input_sha256 = hashlib.sha256(self._converter + entry.file_sha256.encode()).hexdigest()
            earlier, refused = self.output.owned.get(entry.text), self.output.refused.pop(name, None)
            if earlier and earlier.input_sha256 == entry.input_sha256:
                self.counts["unchanged"] += 1
            elif refused and refused.input_sha256 == self._hash_with_limits(entry):
                self._refuse(entry, refused.problem, refused.input_sha256)
            else:
                if not is_loaded:
                    load_readers(names[done:])
                self._waiting[name], is_loaded = entry, True
                yield name

    def _hash_document(self, name: str) -> str:
        try:
            if digest := self.output.hashes.find(f"{self._source}/{name}"):
                return digest
            is_folder = (self._source / name).is_dir()
        except OSError as error:
            raise Refused(describe_failure(error)) from None
        if is_folder:
            raise Refused("is a folder that cannot be listed, or a link to a folder: put a readable folder in its place")
        raise Refused("is a link or a special file: put the document itself in the folder")

    def _hash_with_limits(self, entry: Entry) -> str:
        return hashlib.sha256(f"{entry.input_sha256} {self._limits}".encode()).hexdigest()

    def _store(self, entry: Entry, result: Result) -> None:
        try:
            mode = (self._source / entry.file).lstat().st_mode
        except OSError as error:
            return self._refuse(entry, describe_failure(error), "")
        if result.problem:
            return self._refuse(entry, result.problem, self._hash_with_limits(entry) if result.is_lasting else "")
        earlier, entry.left_out = self.output.owned.get(entry.text), result.left_out
        try:
            self.output.write(entry, result.text.encode(), mode & 0o044 | 0o600)
        except Refused as refusal:
            return self._refuse(entry, str(refusal), "")
        self.counts["new" if not earlier else "unchanged" if earlier.text_sha256 == entry.text_sha256 else "changed"] += 1

    def _refuse(self, entry: Entry, problem: str, input_sha256: str) -> None:
        """Logs a refusal. Without the hash of its cause, the next conversion tries the file again."""
        self.counts["removed"] += self.output.remove(entry.text)
        entry.text, entry.problem, entry.input_sha256 = "", problem, input_sha256
        self.output.refused[entry.file] = entry


def _print_warnings(output: Output, refused: list[Entry]) -> None:
    problems = defaultdict(list)
    for entry in refused:
        problems[entry.problem].append(entry.file)
    for entry in sorted(output.owned.values(), key=lambda entry: entry.file):
        for kind in filter(entry.left_out.__contains__, _REMEDIES):
            problems[f"is converted except for its {kind}: {_REMEDIES[kind]}"].append(entry.file)
    for name in sorted(output.foreign):
        problems["was edited or added among the texts: it stays a record until you delete it"].append(name)
    for problem, names in problems.items():
        for name in names[:MAX_NAMED]:
            print(f"warning: {name!r} {problem}", file=sys.stderr)
        if len(names) > MAX_NAMED:
            print(f"warning: the same holds for another {_files(len(names) - MAX_NAMED)}", file=sys.stderr)


def _files(count: int) -> str:
    return f"{count} file{'' if count == 1 else 's'}"
