"""Brings a folder of texts up to date with a folder of documents, and reports what was refused or left out."""

from __future__ import annotations

import hashlib
import os
import stat
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from .formats import text_name
from .output import LOG, Entry, FolderError, Output, hash_file
from .text import SCANNED, UNREADABLE, Refused
from .worker import convert_file

#: The number of files that are named for one problem. The log names all.
MAX_NAMED = 10
PROGRESS_SECONDS = 30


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
    names = sorted(_list_files(source))
    if not names and not request.replace:
        raise FolderError(
            f"{request.folder} has no files, so nothing was changed: check that it is mounted, or give --replace to "
            "remove its texts"
        )
    output, converter = Output(out, source, request.replace), _hash_converter(request)
    counts = Counter(removed=sum(map(output.remove, output.owned.keys() - set(map(text_name, names)))))
    refused, last_note = [], time.monotonic()
    for done, name in enumerate(names, 1):
        entry = Entry(name, file_hex=os.fsencode(name).hex())
        try:
            counts[_update(source, entry, output, converter, request)] += 1
        except Refused as refusal:
            refused.append(replace(entry, text="", problem=str(refusal), is_folder=os.path.isdir(source / name)))
            counts["removed"] += output.remove(text_name(name))
        if time.monotonic() > last_note + PROGRESS_SECONDS:
            print(f"note: {done} of {len(names)} files are done", file=sys.stderr)
            last_note = time.monotonic()
    output.save_log(refused)
    _print_warnings(output, refused)
    if names and not output.owned:
        raise FolderError(f"no file in {request.folder} could be converted: {refused[0].file!r} {refused[0].problem}")
    changes = ", ".join(f"{counts[change]} {change}" for change in ("new", "changed", "unchanged", "removed"))
    lines = [f"{request.out}: texts of {len(output.owned)} of {_files(len(names))} ({changes}); {len(refused)} refused"]
    for kind in sorted({kind for entry in output.owned.values() for kind in entry.left_out}):
        amounts = [entry.left_out[kind] for entry in output.owned.values() if kind in entry.left_out]
        lines.append(f"left out {kind}: {sum(amounts)} in {_files(len(amounts))}")
    return "\n".join([*lines, f"{Path(request.out, LOG)} has the details for each file"])


def _list_files(folder: Path) -> Iterator[str]:
    """The relative paths of all entries but hidden files, Word's lock files and the subfolders that can be listed."""
    for entry in list(os.scandir(folder)):
        if entry.name.startswith((".", "~$")) or entry.name.lower() in ("desktop.ini", "thumbs.db"):
            continue
        if entry.is_dir(follow_symlinks=False) and os.access(entry, os.R_OK | os.X_OK):
            yield from (f"{entry.name}/{name}" for name in _list_files(Path(entry)))
        else:
            yield entry.name


def _hash_converter(request: Request) -> bytes:
    """Identifies the filters and the libraries, so that an upgrade of either converts every file again."""
    sources = b"".join(path.read_bytes() for path in sorted(Path(__file__).parent.glob("*.py")))
    return hashlib.sha256(sources + repr(request.versions).encode()).digest()


def _update(source: Path, entry: Entry, output: Output, converter: bytes, request: Request) -> str:
    """Converts a file unless its text is current, fills in its entry, and returns how the text has changed."""
    name = entry.file
    try:
        mode = (source / name).lstat().st_mode
        if (source / name).is_dir():
            raise Refused("is a folder that cannot be listed, or a link to a folder: put a readable folder in its place")
        if not stat.S_ISREG(mode):
            raise Refused("is a link or a special file: put the document itself in the folder")
        entry.file_sha256 = hash_file(source / name)
    except OSError as error:
        raise Refused(f"cannot be read ({error.strerror}): check its permissions and its disk") from None
    entry.text, entry.input_sha256 = text_name(name), hashlib.sha256(converter + entry.file_sha256.encode()).hexdigest()
    earlier = output.owned.get(entry.text)
    if earlier and earlier.input_sha256 == entry.input_sha256:
        return "unchanged"
    text, entry.left_out = convert_file(source / name, request.max_seconds, request.max_memory)
    output.write(entry, text, mode & 0o044 | 0o600)
    if earlier is None:
        return "new"
    return "unchanged" if earlier.text_sha256 == entry.text_sha256 else "changed"


def _print_warnings(output: Output, refused: list[Entry]) -> None:
    problems = defaultdict(list)
    for entry in refused:
        problems[entry.problem].append(entry.file)
    for entry in output.owned.values():
        for kind in sorted(entry.left_out.keys() & {SCANNED, UNREADABLE}):
            problems[f"is converted except for its {kind}: to include them, run `ocrmypdf --force-ocr`"].append(entry.file)
    for name in sorted(set(_list_files(output.root)) - output.owned.keys()):
        problems["was edited or added among the texts: it stays a record until you delete it"].append(name)
    for problem, names in problems.items():
        for name in names[:MAX_NAMED]:
            print(f"warning: {name!r} {problem}", file=sys.stderr)
        if len(names) > MAX_NAMED:
            print(f"warning: the same holds for another {_files(len(names) - MAX_NAMED)}", file=sys.stderr)


def _files(count: int) -> str:
    return f"{count} file{'' if count == 1 else 's'}"
