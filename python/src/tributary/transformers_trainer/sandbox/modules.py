"""Finds the modules that the trainer uses and where they really lie, and keeps all other libraries out of its way.

The sandbox opens only what ``locations`` reports, so it also covers packages that are editable or consist of symbolic links.
Nothing here imports those packages.
"""

from __future__ import annotations

import importlib.machinery
import importlib.metadata
import importlib.util
import os
import re
import sys
from collections.abc import Collection, Iterable, Iterator, Sequence
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType

#: The name and the extras of a line such as ``cuda-toolkit[cublas,cudart]==13.0``.
REQUIREMENT = re.compile(r"\s*([\w.-]+)\s*(?:\[(.*?)\])?")

#: The extra to which such a line belongs.
EXTRA_MARKER = re.compile(r"""extra\s*==\s*["'](.*?)["']""")


def used_by(packages: Iterable[str]) -> set[str]:
    """The top-level names of the standard library, of this package, of ``packages`` and of all that those require."""
    names, seen = {*sys.stdlib_module_names, "tributary"}, set()
    pending = [(package, "") for package in packages]
    while pending:
        package, extra = pending.pop()
        package = re.sub(r"[-.]", "_", package.lower())
        if (package, extra) in seen:
            continue
        seen.add((package, extra))
        # An editable package lists none of its modules, and one that was built in place may have no metadata at all.
        names.add(package)
        try:
            distribution = importlib.metadata.distribution(package)
        except importlib.metadata.PackageNotFoundError:
            continue
        listed = (distribution.read_text(file) or "" for file in ("top_level.txt", "RECORD"))
        names.update(re.findall(r"(?m)^\w+", "\n".join(listed)))
        for line in distribution.requires or []:
            if (found := REQUIREMENT.match(line)) and extra in (EXTRA_MARKER.findall(line) or [""]):
                pending += [(found[1], wanted.strip()) for wanted in ["", *(found[2] or "").split(",")]]
    return names - {"__pycache__"}


def hide_others(used: Collection[str]) -> None:
    """Makes the libraries that are not ``used`` harmless, even if they are broken or lie outside the sandbox.

    transformers and PEFT import every optional library that ``find_spec`` finds, so it no longer finds them. An explicit
    import still works, because a build for a cluster may need more than its metadata says.
    """

    def find_used_spec(name: str, package: str | None = None) -> importlib.machinery.ModuleSpec | None:
        top = name.partition(".")[0]
        return find_spec(name, package) if not top or top in used or top in sys.modules else None

    importlib.util.find_spec = find_used_spec
    sys.meta_path.insert(sys.meta_path.index(importlib.machinery.PathFinder), _OptionalFinder(used))


def locations(used: Collection[str]) -> list[str]:
    """The folders in which Python and the dynamic linker search, and the real paths of the ``used`` modules.

    A path deep within another is listed too, because the sandbox may withhold the outer one.
    """
    folders = [*sys.path, *os.environ.get("LD_LIBRARY_PATH", "").split(os.pathsep), os.path.join(sys.base_prefix, "lib")]
    searched = {Path(folder).resolve() for folder in folders if os.path.isabs(folder)}
    found = _follow_links(_entries({*used, *(name.partition(".")[0] for name in sys.modules)} - {"__main__"}))
    return sorted(map(str, searched | {path for path in found if path.parent not in searched}))


class _OptionalLoader(importlib.machinery.SourceFileLoader):
    """Turns any failure of a module into the error that callers expect of a library that is not installed."""

    def exec_module(self, module: ModuleType) -> None:
        try:
            super().exec_module(module)
        except Exception as error:
            raise ModuleNotFoundError(f"{self.name} cannot be imported: {error!r}", name=self.name) from error


class _OptionalFinder:
    """Gives that loader to the top-level modules that are not used."""

    def __init__(self, used: Collection[str]) -> None:
        self._used = used

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        """The module's ordinary specification with another loader, or ``None`` to leave the module to Python."""
        spec = importlib.machinery.PathFinder.find_spec(name) if path is None and name not in self._used else None
        if spec and isinstance(spec.loader, importlib.machinery.SourceFileLoader):
            spec.loader = _OptionalLoader(name, spec.loader.path)
        return spec


def _entries(names: Collection[str]) -> Iterator[Path]:
    """The files and folders of these modules, their shared libraries such as ``numpy.libs``, and the metadata of all packages."""
    for folder in filter(os.path.isabs, sys.path):
        for entry in _scan(folder):
            is_metadata = entry.name.endswith((".dist-info", ".egg-info")) or entry.name.startswith("_sysconfigdata")
            if is_metadata or (entry.name.endswith(".libs") and entry.name.removesuffix(".libs") in names):
                yield Path(entry.path)
    # Python is asked, because an editable package need not lie on the search path, and a folder may only share a module's name.
    for name in names:
        # setuptools has a finder that imports much when it is asked for a standard module.
        find = importlib.machinery.PathFinder.find_spec if name in sys.stdlib_module_names else find_spec
        spec = getattr(sys.modules[name], "__spec__", None) if name in sys.modules else find(name)
        if spec:
            paths = spec.submodule_search_locations or [spec.origin or ""]
            yield from (Path(path) for path in paths if os.path.isabs(path))


def _follow_links(entries: Iterable[Path]) -> set[Path]:
    """The real paths of ``entries``, and of whatever the symbolic links in them point to."""
    found: set[Path] = set()
    pending = list(entries)
    while pending:
        entry = pending.pop()
        real = Path(os.path.realpath(entry))
        if real in found:
            continue
        found.add(real)
        # A link to a folder with another name can lead anywhere, so that folder is not searched for further links.
        if real.name == entry.name:
            pending += map(Path, {_widen(link, real) for link in _links_below(str(real))})
    return found


def _widen(link: str, package: Path) -> str:
    """The package that a link mirrors, because Spack and uv link each of its thousands of files; or else the link itself."""
    target = os.path.join(os.path.dirname(link), os.readlink(link))
    inner = link.removeprefix(str(package))
    return target.removesuffix(inner) if target.endswith(os.sep + package.name + inner) else link


def _links_below(folder: str) -> Iterator[str]:
    for entry in _scan(folder):
        if entry.is_symlink():
            yield entry.path
        elif entry.is_dir() and entry.name != "__pycache__":
            yield from _links_below(entry.path)


def _scan(folder: str) -> list[os.DirEntry[str]]:
    try:
        return list(os.scandir(folder))
    except OSError:
        # It is a file, or Python could not import from it either.
        return []
