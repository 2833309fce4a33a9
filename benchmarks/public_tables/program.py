"""Runs a command of ``simulate`` without noise, and collects what it says besides its result."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

#: Every exact query has this notice, which says nothing about the table.
PRIVACY_NOTICE = "without noise every group is shown, however small: nothing is protected"
#: Every result has a note that begins so. It explains no difference.
RANGES = "Ranges in the files:"


class Refused(Exception):
    """A command ended with an error."""


@dataclass(frozen=True)
class Answer:
    """The JSON result of a command, and its warnings and notes, each after ``warning:`` or ``note:``."""

    result: Any
    warnings: list[str]


@dataclass(frozen=True)
class Program:
    """The executable, and the folder with a subfolder for each agency."""

    simulate: Path
    data: Path

    def convert(self, path: Path) -> list[str]:
        """Replaces a Stata file with its conversion, and returns the warnings."""
        done = self._run("convert", str(path), "--python", sys.executable)
        path.unlink()
        return _warnings(done.stderr)

    def query(self, sql: str) -> Answer:
        """The exact answer to an SQL query."""
        return self._ask("query", "--noise", "0", "--format", "report", sql)

    def analyse(self, command: str, *words: str) -> Answer:
        """The exact result of an analysis of the table ``t``."""
        return self._ask(command, "--epsilon", "none", "--format", "json", *words, "t")

    def _ask(self, command: str, *words: str) -> Answer:
        done = self._run(command, "--data", str(self.data), *words)
        result = json.loads(done.stdout)
        said = dict.fromkeys([*_warnings(done.stderr), *(f"warning: {text}" for text in result.get("warnings", []))])
        return Answer(result, [text for text in said if PRIVACY_NOTICE not in text and RANGES not in text])

    def _run(self, *words: str) -> subprocess.CompletedProcess[str]:
        done = subprocess.run([self.simulate, *words], capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False)
        if done.returncode != 0:
            raise Refused(f"{words[0]}: {' '.join(done.stderr[max(0, done.stderr.find('error:')) :].split())}")
        return done


def names_column(warning: str, column: str) -> bool:
    """Whether a warning names a column. A short name could be any word, so it must be quoted or follow "column"."""
    name = re.escape(column)
    bare = "" if len(column) < 4 else rf"|(?<![\w.]){name}(?!\w)"
    return re.search(rf"[\"`]{name}[\"`]|[Cc]olumn {name}(?!\w){bare}", warning) is not None


def _warnings(stderr: str) -> list[str]:
    return re.findall(r"^(?:warning|note): .*", stderr, flags=re.MULTILINE | re.IGNORECASE)
