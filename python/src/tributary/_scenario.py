"""Scenarios and results folders of Python's callers, as files that ``simulate`` reads."""

from __future__ import annotations

import atexit
import os
import shutil
import tempfile
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Iterator, Mapping, Optional, Union

from ._cards import card_path
from ._files import readable_file
from ._frames import columns_of, library_of, write_csv
from ._private import private_file, private_folder
from ._toml import dumps

AnyPath = Union[str, "os.PathLike[str]"]
#: A file, or what would be in it.
Scenario = Union[AnyPath, Mapping[str, Any]]
#: Folder in the results folder for what callers give as dictionaries and data frames. The results folder itself may be
#: that in which they keep a ``job.toml`` of their own.
GIVEN = "from-python"


#: Temporary results folders, and those of them whose call was interrupted.
_made: set[Path] = set()
_interrupted: list[Path] = []


def folder(out: Optional[AnyPath]) -> Path:
    """The results folder; without a name it is a temporary one, which goes when Python ends.

    That of an interrupted call is taken up by the next one: the same call goes on there.
    """
    if out is not None:
        return Path(out)
    if _interrupted:
        return _interrupted.pop()
    made = temporary_folder()
    _made.add(made)
    return made


def temporary_folder() -> Path:
    """A new folder that is removed when Python ends."""
    made = Path(tempfile.mkdtemp(prefix="tributary-"))
    atexit.register(shutil.rmtree, made, ignore_errors=True)
    return made


@contextmanager
def left_to_the_next(out: Path) -> Iterator[None]:
    """Leaves a temporary results folder to the next call if this one is interrupted."""
    try:
        yield
    except KeyboardInterrupt:
        if out in _made:
            _interrupted.append(out)
        raise


def file(scenario: Scenario, out: Path) -> Path:
    """A scenario's file. A dictionary is written into a folder of its own among the results, with its job and tables.

    It names files as Python does, from the current folder on. Its job may be a dictionary, too, and the tables of its
    partition data frames.
    """
    if not isinstance(scenario, Mapping):
        return Path(scenario)
    written, given = dict(scenario), out / GIVEN
    if isinstance(written.get("job"), Mapping):
        written["job"] = write(given / "job.toml", written["job"]).name
    else:
        _locate(written, "job")
    _locate(written, "data")
    _locate(written, "assets")
    _locate(written, "scenario")
    if isinstance(written.get("partition"), Mapping):
        partition = written["partition"] = dict(written["partition"])
        for name in ("table", "test"):
            if not isinstance(partition.get(name), (str, os.PathLike, type(None))):
                private_folder(given)
                partition[name] = write_table(given / f"{name}.csv", partition[name]).name
            else:
                _locate(partition, name)
    return write(given / "scenario.toml", written)


def write(path: Path, table: Mapping[str, Any]) -> Path:
    """Writes a file of settings, and the folder if it is not there."""
    private_folder(path.parent)
    path.write_text(dumps(table), encoding="utf-8")
    return path


def write_table(path: Path, frame: Any) -> Path:
    """Writes a table in memory as CSV. An index with a name is a column to whoever made it."""
    # An earlier call may have left the card of another table in this folder.
    card_path(path).unlink(missing_ok=True)
    if not writes_itself(frame):
        return write_csv(path, columns_of(frame))
    names = getattr(getattr(frame, "index", None), "names", [None])
    frame.to_csv(private_file(path), index=None not in names)
    return path


def writes_itself(frame: Any) -> bool:
    """Whether a frame is of a library that only imitates pandas, and so is written by its own ``to_csv``."""
    return hasattr(frame, "to_csv") and not library_of(frame)


def table_file(table: Any, path: Path, encoding: Optional[str] = None, pattern: Optional[str] = None) -> Path:
    """The file of a table: its own, or ``path`` for a data frame, which is written there.

    A file of SAS, Stata or SPSS, whose texts may have this ``encoding``, is converted to a file beside ``path``.
    """
    if isinstance(table, (str, os.PathLike)):
        return readable_file(Path(table).expanduser(), path, encoding, pattern)
    private_folder(path.parent)
    return write_table(path, table)


def _locate(table: dict[str, Any], name: str) -> None:
    """Names a file from the root on, for a reader who looks from another folder."""
    if isinstance(table.get(name), (str, os.PathLike)):
        table[name] = os.path.abspath(table[name])
