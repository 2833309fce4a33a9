"""Passes the programs' messages on to Python users: warnings as Python warnings, options under their Python names."""

from __future__ import annotations

import os
import re
import sys
import warnings
from collections.abc import Iterable
from types import FrameType

#: Options of ``tributary new`` that ``fit`` takes as arguments; those in ``REPEATED`` take a list.
SINGLE = "positive|event|kind|exposure|duration|person|site|target|family|epsilon|encoding|delimiter|decimal|timezone"
SINGLE += "|sheet|member|layout|lines-above|positions|skip-rows|base|prompt|context|picture"
REPEATED = "keep|ignore|category|number|missing"
#: Such an option in a sentence, with its value if that is quoted, a placeholder, a kind of target or one of some choices.
OPTION = re.compile(
    rf"""(?<![\w"'-])--({SINGLE}|{REPEATED}|keep-all)(?![\w-])"""
    r"""(?: ("(?:[^"\\]|\\.)*"|'[^']*'|(?:COLUMN|classes|number|count|bytes|characters)\b|(?<=skip-rows )[\w,=-]+(?:\.\w+)*|\w+(?= or --|$)))?"""
)


class TributaryWarning(UserWarning):
    """A warning about a table or a model that may make the results wrong."""


class SimulatedPrivacyWarning(TributaryWarning):
    """Warns that a model was trained in a simulation, whose noise gives no privacy despite the stated epsilon."""


def warn(texts: Iterable[str], category: type[Warning] = TributaryWarning) -> None:
    """Issues warnings, attributed to the first caller outside this package."""
    package = os.path.dirname(__file__) + os.sep
    frame: FrameType | None = sys._getframe()
    level = 1
    while frame is not None and frame.f_code.co_filename.startswith(package):
        frame, level = frame.f_back, level + 1
    for text in texts:
        warnings.warn(text, category, stacklevel=level)


def as_argument(option: str) -> str:
    """``--keep Patient ID`` as ``keep=['Patient ID']``."""
    flag, _, value = option.partition(" ")
    name = flag.removeprefix("--").replace("-", "_")
    return _argument(name, repr(value)) if value else f"{name}=True"


def with_arguments(text: str) -> str:
    """A message with the options that it names written as arguments of ``fit``."""

    def replaced(match: re.Match[str]) -> str:
        name, value = match.groups()
        name = name.replace("-", "_")
        if name == "keep_all":
            return "keep_all=True" + (f" {value}" if value else "")
        if not value:
            return f"{name}="
        return _argument(name, value if value[0] in "\"'" or value == "COLUMN" else repr(value))

    return OPTION.sub(replaced, text)


def _argument(name: str, value: str) -> str:
    return f"{name}=[{value}]" if name in REPEATED.split("|") else f"{name}={value}"
