"""Writes a design's files and runs `regress` on them, unless the result has been cached."""

from __future__ import annotations

import hashlib
import json
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .designs import MISSING, Design, Floats, Trait


@dataclass(frozen=True)
class Program:
    """The executable, and a folder for its results."""

    executable: Path
    cache: Path | None

    def regress(self, design: Design, epsilons: list[str]) -> list[Any]:
        """Returns the JSON result at each epsilon. A refusal is an object with the key `refused`."""
        with tempfile.TemporaryDirectory() as folder:
            return [
                self._regress(design, epsilon, Path(folder)) for epsilon in epsilons
            ]

    def _regress(self, design: Design, epsilon: str, folder: Path) -> Any:
        words, status = arguments(design, epsilon), self.executable.stat()
        identity = repr(
            (status.st_size, status.st_mtime_ns, words, design.bounds)
        ).encode()
        key = hashlib.sha256(
            b"".join(
                [
                    identity,
                    design.site.tobytes(),
                    *(cells.tobytes() for cells in design.cells.values()),
                ]
            )
        )
        cached = self.cache / f"{key.hexdigest()[:24]}.json" if self.cache else None
        if cached and cached.exists():
            return json.loads(cached.read_text())
        if not any(folder.iterdir()):
            write(design, folder)
        result = self.call(["regress", "--data", str(folder), *words])
        if cached and "refused" not in result:
            cached.parent.mkdir(parents=True, exist_ok=True)
            cached.write_text(json.dumps(result))
        return result

    def call(self, words: list[str]) -> Any:
        """Returns a command's JSON output. A refusal is an object with the key `refused`.

        The designs have faulty tables on purpose, so a withheld result is shown too, with its reasons among the warnings.
        """
        if "--data" in words:
            words = [*words, "--show-withheld"]
        done = subprocess.run(
            [str(self.executable), *words, "--format", "json"],
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
            check=False,
        )
        if done.returncode != 0:
            return {"refused": " ".join(done.stderr.split())}
        return json.loads(done.stdout)


def privacy_options(design: Design, epsilon: str, repeat: int = 0) -> list[str]:
    """The epsilon, the privacy unit and a seed, which `repeat` changes."""
    words = ["--epsilon", epsilon]
    if epsilon != "none":
        seed = 10**7 * repeat + 1000 * design.number + round(10 * float(epsilon))
        words += ["--seed", str(seed)]
    return words + (
        ["--person", "person"] if Trait.REPEATED_PERSONS in design.traits else []
    )


def arguments(design: Design, epsilon: str, repeat: int = 0) -> list[str]:
    """The arguments of `regress`. They leave every default as it is."""
    words = [*privacy_options(design, epsilon, repeat), "--family", design.family]
    words += ["--exposure", "time"] if design.family == "poisson" else []
    response = design.response or ("Surv(time, y)" if design.family == "cox" else "y")
    return [*words, f"{response} ~ {' + '.join(design.inputs)}", "t"]


def write(design: Design, folder: Path) -> None:
    """Writes the card and each site's table."""
    card = []
    for name, bounds in design.bounds.items():
        kind = "date" if name in design.dates else "number"
        low, high = map(
            json.dumps, as_dates(np.array(bounds)) if name in design.dates else bounds
        )
        card.append(f"[columns.{name}]\n{kind} = {{ min = {low}, max = {high} }}\n")
    for name, count in design.levels.items():
        card.append(
            f"[columns.{name}]\ncategory = {{ values = {json.dumps([f'v{level}' for level in range(count)])} }}\n"
        )
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "t.card.toml").write_text("\n".join(card))
    columns = {
        **design.cells,
        **(
            {"person": design.person} if Trait.REPEATED_PERSONS in design.traits else {}
        ),
    }
    formats = {
        **dict.fromkeys(design.levels, "v%d"),
        **dict.fromkeys(design.dates, "%s"),
    }
    line = ",".join(formats.get(name, "%.10g") for name in columns) + "\n"
    table = np.column_stack(
        [
            as_dates(design.cells[name]) if name in design.dates else cells
            for name, cells in columns.items()
        ]
    )
    for site in np.unique(design.site):
        rows = table[design.site == site]
        (folder / f"site{site}").mkdir(exist_ok=True)
        text = line * len(rows) % tuple(rows.ravel().tolist())
        (folder / f"site{site}" / "t.csv").write_text(
            ",".join(columns) + "\n" + text.replace(f"v{MISSING}", "")
        )


def as_dates(days: Floats) -> NDArray[np.object_]:
    """Converts days since 1970 to ISO dates."""
    return days.astype(np.int64).astype("datetime64[D]").astype(str).astype(object)
