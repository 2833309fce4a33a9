"""Finds the raw files of a corpus. A source is pinned by the commit in its address, and is downloaded once."""

import csv
import http.client
import io
import shutil
import urllib.request
import zipfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

import pandas

TIMEOUT_SECONDS = 60


@dataclass(frozen=True)
class Source:
    """A public file at a fixed commit."""

    url: str
    commit: str
    name: str


def github_file(repository: str, commit: str, path: str) -> Source:
    """One file of a repository."""
    return Source(f"https://raw.githubusercontent.com/{repository}/{commit}/{path}", commit, PurePosixPath(path).name)


def github_archive(repository: str, commit: str) -> Source:
    """All files of a repository, as a ZIP archive with the name that a browser gives it."""
    return Source(f"https://github.com/{repository}/archive/{commit}.zip", commit, f"{PurePosixPath(repository).name}-{commit}.zip")


@dataclass(frozen=True)
class Files:
    """The files that the user has given or, if there are none, the cache of downloads."""

    cache: Path
    given: Sequence[Path] = ()

    def find(self, source: Source) -> Path:
        """Returns a source's local file."""
        if self.given:
            for path in self.given:
                if path.name == source.name and path.is_file():
                    return path
            raise SystemExit(f"error: --from names no existing file {source.name}: download it from {source.url}")
        path = self.cache / source.commit / source.name
        if not path.exists():
            _download(source.url, path)
        return path


def read_zipped_csv(path: Path, name: str) -> pandas.DataFrame:
    """Reads a Latin-1 table from any folder of an archive. All cells are texts, and missing ones are empty."""
    return pandas.read_csv(io.BytesIO(_read_member(path, name)), encoding="latin-1", dtype=str, keep_default_na=False)


def read_ragged_zipped_csv(path: Path, name: str) -> pandas.DataFrame:
    """Like `read_zipped_csv`, but a row may have more fields than the header if the surplus ones are empty."""
    text = _read_member(path, name).decode("latin-1")
    rows = csv.reader(io.StringIO(text, newline=""))
    width = len(next(rows, []))
    for row in rows:
        if any(row[width:]):
            raise SystemExit(f"error: line {rows.line_num} of {name} in {path} has a value beyond the header's {width} columns: use the pinned file")
    # With these options, pandas ignores surplus fields, whatever they contain.
    return pandas.read_csv(io.StringIO(text), usecols=range(width), index_col=False, dtype=str, keep_default_na=False)


def _read_member(path: Path, name: str) -> bytes:
    with zipfile.ZipFile(path) as archive:
        for member in archive.namelist():
            if PurePosixPath(member).name.lower() == name.lower():
                return archive.read(member)
    raise SystemExit(f"error: {path} does not contain {name}: use the pinned file")


def _download(url: str, path: Path) -> None:
    """Gives the file its name only when it is complete."""
    print(f"downloading {url}", flush=True)
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_name(f"{path.name}.part")
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT_SECONDS) as response, partial.open("wb") as file:
            shutil.copyfileobj(response, file)
            if file.tell() < int(response.headers.get("Content-Length", 0)):
                raise OSError("the connection ended early")
    except (OSError, http.client.HTTPException) as error:
        raise SystemExit(f"error: cannot download {url} ({error}): try again, or name a copy with --from") from error
    partial.replace(path)
