"""Counts the public tables on which Tributary's statistics differ from those of pandas and statsmodels without a warning,
and those that get a false warning.

    python -m benchmarks.public_tables PROGRAMS [--half held-out|trials] [--seed 1] [--tables 300] [--all-formats]

PROGRAMS is the folder of `simulate`. Needs the packages in tests/python/requirements/dev.txt. With `Rscript` on the PATH,
R writes its own files; otherwise they are imitated. The exit code is 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from . import sample, writers
from .comparisons import compare
from .program import Program, Refused, names_column
from .true_warnings import is_true

#: The targets besides that of no silent difference: the shares of all tables that may be refused, or have a false warning.
MAX_REFUSED, MAX_FALSE = 0.02, 0.02
#: Like R, a regression states how many rows it omits for a missing value. That figure is compared, and is counted apart from
#: the warnings.
INCOMPLETE_ROWS = "is missing. The result describes only rows that have a value"


class Verdict(Enum):
    """What a table gave, from best to worst."""

    AGREES = "agree"
    AGREES_WITH_NOTE = "agree, with a note"
    AGREES_WITH_WARNING = "agree, with a warning"
    DIFFERS_WITH_WARNING = "differ, with a warning"
    REFUSED = "refused"
    SILENT = "differ silently"


@dataclass
class Outcome:
    """The messages and differences of one table in one format."""

    figures: int = 0
    warnings: list[str] = field(default_factory=list)
    explained: list[str] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)
    silent: list[str] = field(default_factory=list)

    def false_warnings(self, table: str) -> list[str]:
        """The warnings that are not known to be true, whatever the verdict."""
        return [text for text in self.warnings if text.lower().startswith("warning") and not is_true(table, text)]

    def judge(self) -> tuple[Verdict, list[str]]:
        """The worst verdict that applies, and its reasons."""
        said = [text for text in self.warnings if INCOMPLETE_ROWS not in text]
        warnings = [text for text in said if text.lower().startswith("warning")]
        reasons = {
            Verdict.SILENT: self.silent,
            Verdict.REFUSED: self.refusals,
            Verdict.DIFFERS_WITH_WARNING: self.explained and [self.explained[0], *said],
            Verdict.AGREES_WITH_WARNING: warnings,
            Verdict.AGREES_WITH_NOTE: said,
        }
        return next(((verdict, found) for verdict, found in reasons.items() if found), (Verdict.AGREES, []))


def try_table(simulate: Path, table: sample.Table, file_format: str, folder: Path) -> Outcome:
    """Writes a table into an empty folder, and compares all its figures."""
    frame, program, outcome = writers.as_stored(table.frame, file_format), Program(simulate, folder), Outcome()
    paths = writers.write(frame, file_format, folder)
    try:
        from_conversion = [warning for path in paths if file_format == "Stata" for warning in program.convert(path)]
        outcome.warnings += from_conversion
        for comparison in compare(program, frame, table.name):
            outcome.figures += comparison.figures
            outcome.warnings += [warning for warning in comparison.warnings if warning not in outcome.warnings]
            # A user may run a single command, so the warnings of the other commands explain nothing.
            said = from_conversion + comparison.warnings
            for difference in comparison.differences:
                is_named = any(names_column(warning, column) for warning in said for column in difference.columns)
                (outcome.explained if is_named else outcome.silent).append(difference.text)
    except Refused as refusal:
        outcome.refusals.append(str(refusal))
    return outcome


def report(counts: dict[str, Counter[Verdict]], figures: int, falsely_warned: int) -> bool:
    """Prints a Markdown table, and returns whether all targets are met."""
    total = sum(counts.values(), Counter[Verdict]())
    print("\n| written by | tables |", *(f"{verdict.value} |" for verdict in Verdict))
    print("|---" * (2 + len(Verdict)) + "|")
    for name, row in {**counts, "all": total}.items():
        label = "R (imitated)" if name == "R" and not writers.has_r() else name
        print(f"| {label} | {sum(row.values())} |", *(f"{row[verdict]} |" for verdict in Verdict))
    refused = total[Verdict.REFUSED] / sum(total.values())
    false = falsely_warned / sum(total.values())
    print(f"\n{figures:,} figures compared. Silent: {total[Verdict.SILENT]} tables (target 0).", end=" ")
    print(f"Refused: {refused:.1%} (at most {MAX_REFUSED:.0%}). False warnings: {false:.1%} (at most {MAX_FALSE:.0%}).")
    return total[Verdict.SILENT] == 0 and refused <= MAX_REFUSED and false <= MAX_FALSE


def main() -> int:
    """Prints each table that does not simply agree, and then the totals."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path)
    parser.add_argument("--half", choices=[*sample.HALVES, sample.TRIALS], default=sample.HALVES[0], help="the two halves share no package")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--tables", type=int, default=300)
    parser.add_argument("--skip", type=int, default=0, help="leave out this many tables, which an earlier run has used")
    parser.add_argument("--all-formats", action="store_true", help="write each table in every format, not in one in turn")
    parser.add_argument("--only", nargs="+", metavar="PACKAGE/ITEM", help="skip the other tables of the sample")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="keep the files in this new folder")
    arguments = parser.parse_args()
    names = sample.draw(arguments.half, arguments.seed, arguments.skip + arguments.tables)[arguments.skip :]
    chosen = arguments.only or names
    if not chosen or not set(chosen) <= set(names):
        parser.error("--only must name tables of the sample, and the sample must not be empty")
    counts: dict[str, Counter[Verdict]] = {name: Counter() for name in writers.FORMATS}
    figures = falsely_warned = 0
    for table in sample.load(arguments.half, chosen):
        in_turn = writers.FORMATS[names.index(table.name) % len(writers.FORMATS)]
        for file_format in writers.FORMATS if arguments.all_formats else [in_turn]:
            with tempfile.TemporaryDirectory() as temporary:
                folder = (arguments.keep or Path(temporary)) / table.name / file_format
                outcome = try_table(arguments.programs.resolve() / "simulate", table, file_format, folder)
            verdict, reasons = outcome.judge()
            counts[file_format][verdict] += 1
            figures += outcome.figures
            if verdict not in (Verdict.AGREES, Verdict.AGREES_WITH_NOTE):
                print(f"{table.name} ({file_format}): {verdict.value}", *reasons[:4], sep="\n    ", flush=True)
            if false := outcome.false_warnings(table.name):
                falsely_warned += 1
                print(*(f"    false {warning}" for warning in false), sep="\n", flush=True)
    return 0 if report(counts, figures, falsely_warned) else 1


if __name__ == "__main__":
    sys.exit(main())
