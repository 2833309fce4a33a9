"""Decides whether a warning on a public table is true. A warning that guesses is false unless it is listed here."""

import re

#: Warnings that count cells or rows, and guess nothing.
FACTS = re.compile(r"% is missing at |every value is missing|such a cell is read as |rows? \(.*%\) (were|was) (left out|changed)")

#: Columns whose extreme number does stand for "unknown" or "not applicable", or that do spell one value in two ways.
#: They are model-labelled from the values.
FLAWED_COLUMNS = {
    "cdiscpilotsdtm/qsda": ["QSSTRESC", "QSSTRESN"],
    "Ecdat/Kakadu": ["upper"],
    "Ecdat/PatentsHGH": ["ardsic"],
    "Stat2Data/FruitFlies": ["Type"],
    "pscl/AustralianElectionPolling": ["remark"],
    "drc/mecter": ["pct"],
    "openintro/china": ["edu", "child_care"],
    "stevedata/nesarc_drinkspd": ["s2aq8b"],
}


def is_true(table: str, warning: str) -> bool:
    """Whether a warning states a fact, or names a known flaw. In a Stata file, a column's name has a prefix."""
    code = re.match(r"warning: (?:v\d+_)?(.+?) has .* (probably a code|count as different values)", warning)
    return code[1] in FLAWED_COLUMNS.get(table, []) if code else FACTS.search(warning) is not None
