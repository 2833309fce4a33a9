"""Collects the licence notices of all code that is compiled into the programs. Every kind of package carries them.

As a script, it prints the notices, and passes its arguments, such as `--features`, to cargo. It needs only cargo and the
standard library. The pages' style sheets and scripts are Tributary's own, and pip installs Python libraries with their notices.
"""

from __future__ import annotations

import html
import json
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = [f"--package={name}" for name in ("tributary", "tributary-node", "tributary-server", "tributary-torch")]

LICENCE_PATH = re.compile(r"(^|/)((un)?licen[cs]e|copying|copyright|notice|authors)", re.IGNORECASE)
#: Code in other languages, which a crate may have taken from elsewhere with a licence only in a comment.
BUNDLED_CODE = {".c", ".cc", ".cpp", ".h", ".hpp", ".css", ".js"}
COMMENT = re.compile(r"/\*.*?\*/|(?://[^\n]*\n)+", re.DOTALL)
GRANTS = ("Permission is hereby granted", "Permission to use, copy", "Redistribution and use")

INTRODUCTION = """Third-party notices

Tributary's programs contain the Rust standard library and some or all of the crates below, with the code that those bundle.
Where there is a choice of licences, Tributary takes a permissive one, and Apache-2.0 if it is offered. The source of each
crate is at https://crates.io/crates/NAME/VERSION. A crate without a licence file is under the standard text of its licence.
"""

Crate = dict[str, Any]


def render(cargo_options: Sequence[str] = ()) -> str:
    """Returns a list of the crates, followed by each distinct notice under the names of the files that contain it."""
    lines = [INTRODUCTION]
    notices = [("The Rust standard library", read_standard_library_notices())]
    for crate in list_linked_crates(cargo_options):
        name = f"{crate['name']} {crate['version']}"
        authors = ", ".join(crate["authors"]) or "its contributors"
        lines.append(f"{name} ({crate['license'] or crate['license_file']}), by {authors}")
        notices += [(f"{name}: {file}", text) for file, text in read_notices(Path(crate["manifest_path"]).parent)]
    distinct: dict[str, tuple[str, set[str]]] = {}
    for source, text in notices:
        _, sources = distinct.setdefault(" ".join(text.split()), (text, set()))
        sources.add(source)
    for text, sources in distinct.values():
        lines += ["", "=" * 80, *sorted(sources), "=" * 80, "", text.strip("\n")]
    return "\n".join(lines) + "\n"


def list_linked_crates(cargo_options: Sequence[str]) -> list[Crate]:
    """Returns cargo's metadata of the dependencies, without those that only tests or the build itself use."""
    options = ["--locked", *cargo_options]
    tree = capture("cargo", "tree", *PROGRAMS, "--edges", "normal,no-proc-macro", "--prefix", "none", *options)
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    host = capture("rustc", "--print", "host-tuple")
    crates = json.loads(capture("cargo", "metadata", "--format-version", "1", "--filter-platform", host, *options))["packages"]
    return [crate for crate in crates if crate["source"] and (crate["name"], f"v{crate['version']}") in linked]


def read_notices(folder: Path) -> Iterator[tuple[str, str]]:
    """Yields the name and text of each licence file below a folder, and of each licence in a comment of bundled code."""
    for path in sorted(folder.rglob("*")):
        if path.suffix == ".rs" or not path.is_file():
            continue
        name = path.relative_to(folder).as_posix()
        if LICENCE_PATH.search(name):
            yield name, read_text(path)
        elif path.suffix in BUNDLED_CODE and has_grant(code := read_text(path)):
            yield from ((name, comment) for comment in COMMENT.findall(code) if has_grant(comment))


def read_standard_library_notices() -> str:
    """Returns the notices that rustup installs with the compiler. A distribution's compiler may lack that file."""
    page = Path(capture("rustc", "--print", "sysroot"), "share/doc/rust/COPYRIGHT-library.html")
    if not page.is_file():
        return "Copyright The Rust Project Developers, under Apache-2.0 OR MIT."
    return re.sub(r"\n\s*\n", "\n\n", html.unescape(re.sub(r"<[^>]*>", "", read_text(page))))


def has_grant(text: str) -> bool:
    """Returns whether a text has the opening words of a licence."""
    return any(grant in text for grant in GRANTS)


def read_text(path: Path) -> str:
    """Reads UTF-8, or the Latin-1 in which older sources spell their authors' names."""
    try:
        return path.read_text(encoding="utf-8")
    except UnicodeDecodeError:
        return path.read_text(encoding="latin-1")


def capture(*command: str) -> str:
    """Runs a command in the repository, and returns its output."""
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout.strip()


if __name__ == "__main__":
    sys.stdout.buffer.write(render(sys.argv[1:]).encode())
