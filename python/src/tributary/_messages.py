"""Passes the programs' messages on to Python users: warnings as Python warnings, options under their Python names."""

from __future__ import annotations

import os
import re
import sys
import warnings
from collections.abc import Iterable
from types import FrameType

#: Arguments that take a list, and arguments that are switched on by ``True``.
REPEATED = {"keep", "ignore", "category", "number", "missing"}
FLAGS = {"keep_all", "from_cards", "again", "plan", "replace", "agency_effects", "agency_strata", "ph_test", "no_comparisons", "conversations"}
#: Options that Python expresses in another way than by an argument of their name.
EQUIVALENTS = {"data": "tributary.local()", "model": "models=", "svg": "the result's figure", "set": "settings="}
QUOTED = r'"(?:[^"\\\n]|\\.)*"'
#: An option's value in a sentence: quoted, numeric, a placeholder, a known choice, or a word that ends its clause.
VALUE = (
    rf"{QUOTED}|'[^']*'|-?\d+(?:\.\d+)?(?:,\d+(?:\.\d+)?)*\b|[A-Z]{{3,}}\b"
    r"|(?:none|classes|number|count|bytes|characters|linear|logistic|poisson|cox)\b|(?<=skip-rows )[\w,=-]+(?:\.\w+)*"
    r"|(?<=categorical )\w+(?= to )|(?<=person )\w+(?=[.;])|\w+(?= or --|$)"
)
#: Matches an option with its value, or a text whose options must stay: a quotation, or a sentence from the point at
#: which it names a command.
OPTION = re.compile(
    rf"{QUOTED}|(?<![\w/.-])(?:tributary|cargo|pip) [a-z].*?(?:\. |\n|$)"
    rf"|(?<![\w'-])--(?P<name>[a-z][a-z\d-]*)(?:[ =](?P<value>{VALUE}))?"
)


class TributaryWarning(UserWarning):
    """A warning about a table or a model that may make the results wrong."""


class SimulatedPrivacyWarning(TributaryWarning):
    """Warns that a model was trained in a simulation, whose noise gives no privacy despite the stated epsilon."""


def warn(texts: Iterable[str], category: type[Warning] = TributaryWarning) -> None:
    """Issues warnings, with options as arguments, and attributes them to the first caller outside this package."""
    package = os.path.dirname(__file__) + os.sep
    frame: FrameType | None = sys._getframe()
    level = 1
    while frame is not None and frame.f_code.co_filename.startswith(package):
        frame, level = frame.f_back, level + 1
    for text in texts:
        warnings.warn(with_arguments(text), category, stacklevel=level)


def as_argument(option: str) -> str:
    """``--keep Patient ID`` as ``keep=['Patient ID']``."""
    flag, _, value = option.partition(" ")
    name = flag.removeprefix("--").replace("-", "_")
    return _argument(name, repr(value)) if value else f"{name}=True"


def with_arguments(text: str) -> str:
    """A message with the options that it names written as keyword arguments."""

    def replaced(match: re.Match[str]) -> str:
        if match["name"] is None:
            return match[0]
        name, value = match["name"].replace("-", "_"), match["value"]
        if name in FLAGS:
            return f"{name}=True" + (f" {value}" if value else "")
        if name in EQUIVALENTS:
            return EQUIVALENTS[name]
        return _argument(name, _literal(name, value)) if value else f"{name}="

    return OPTION.sub(replaced, text)


def usage_error(message: str) -> str:
    """The first paragraph of the option parser's complaint, with ``'--rounds <N>'`` written as ``'rounds'``."""
    problem = message.split("\n\n")[0]
    return re.sub(r"--([\w-]+)(?: <[^>]*>)?", lambda match: match[1].replace("-", "_"), problem)


def _literal(name: str, value: str) -> str:
    """An option's value as it is written in Python."""
    if (name, value) == ("epsilon", "none"):
        return "None"
    if re.fullmatch(r"-?[\d.,]+", value) and name not in ("positive", "event"):
        return f"[{value.replace(',', ', ')}]" if "," in value else value
    return value if value[0] in "\"'" or value == "COLUMN" else repr(value)


def _argument(name: str, value: str) -> str:
    return f"{name}=[{value}]" if name in REPEATED else f"{name}={value}"
