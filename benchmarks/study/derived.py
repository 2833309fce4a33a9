"""Measures what derived variables cost, and whether that time depends on the values in the rows.

    python benchmarks/study/derived.py target/release

Every query reads the same file. Its expression has 40 quotients, which all, half or none of the rows need, or as many
powers as are allowed, whose base may be 1, for which there is a shortcut.
"""

from __future__ import annotations

import argparse
import random
import resource
import subprocess
import tempfile
from pathlib import Path

AGENCIES = 3
CARD = "[columns]\nx.number = { min = 2, max = 3 }\nu.number = { min = 0, max = 1 }\n"
QUOTIENTS = " + ".join(f"{index} / y" for index in range(40))
POWERS = " + ".join(["y^1.7"] * 38)


def list_cases() -> dict[str, list[str]]:
    """Returns the definitions of the variable ``v`` in each case."""
    cases = {"one product": ["v = x * u"]}
    for name, limit in (("none", -1), ("half", 0.5), ("all", 2)):
        cases[f"branch taken by {name}"] = ["y = x + 0", f"v = ifelse(u < {limit}, {QUOTIENTS}, 300)"]
        cases[f"operand present in {name}"] = [f"y = ifelse(u < {limit}, x, NA)", f"v = {QUOTIENTS}"]
        cases[f"base 1 in {name}"] = [f"y = ifelse(u < {limit}, 1, x)", f"v = {POWERS}"]
    return dict(sorted(cases.items()))


def write_tables(folder: Path, rows: int) -> None:
    """Writes a table ``t`` with its card for each agency."""
    chance = random.Random(1)
    (folder / "t.card.toml").write_text(CARD)
    for agency in range(AGENCIES):
        lines = (f"{2 + chance.random():.6f},{chance.random():.6f}\n" for _ in range(rows // AGENCIES))
        (folder / f"a{agency}").mkdir()
        (folder / f"a{agency}" / "t.csv").write_text("x,u\n" + "".join(lines))


def measure(command: list[str]) -> float:
    """Returns the processor seconds of a command."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    """Prints the shortest time of each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with `tributary`")
    parser.add_argument("--rows", type=int, default=600_000)
    parser.add_argument("--repeats", type=int, default=5)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        write_tables(Path(folder), options.rows)
        query = [str(options.programs / "tributary"), "query", "--data", folder]
        commands = {"no derived variable": [*query, "SELECT AVG(x), AVG(u) FROM t"]}
        for name, definitions in list_cases().items():
            commands[name] = [*query, "SELECT AVG(v) FROM t", *(f"--derive={text}" for text in definitions)]
        rounds = [{name: measure(command) for name, command in commands.items()} for _ in range(options.repeats)]
    for name in commands:
        print(f"{name:26} {1e9 * min(times[name] for times in rounds) / options.rows:6.0f} ns per row")


if __name__ == "__main__":
    main()
