"""Passes the programs' messages on to Python users: warnings as Python warnings, options under their Python names."""

from __future__ import annotations

import os
import sys
import warnings
from collections.abc import Iterable, Mapping
from types import FrameType
from typing import Any

#: An event of the programs, as the reference page on events describes it.
Event = Mapping[str, Any]

#: Arguments that take a list.
REPEATED = {"keep", "ignore", "category", "number", "missing", "text", "multilabel"}
#: Options that Python expresses in another way than by an argument of their name.
EQUIVALENTS = {
    "data": "tributary.local()",
    "model": "models=",
    "svg": "the result's figure",
    "set": "settings=",
    "unset": "settings=",
}


class Message(str):
    """A text that keeps the event in which a command reported it."""

    event: Event

    @classmethod
    def of(cls, event: Event, text: str) -> Message:
        """Attaches an event to a text."""
        message = cls(text)
        message.event = event
        return message


class TributaryWarning(UserWarning):
    """A warning about a table or a model that may make the results wrong."""

    #: The subject of a command's warning, which stays the same when its text is reworded.
    code: str | None = None


class SimulatedPrivacyWarning(TributaryWarning):
    """Warns that a model was trained in a simulation, whose noise gives no privacy despite the stated epsilon."""


def warn(texts: Iterable[str], category: type[TributaryWarning] = TributaryWarning) -> None:
    """Issues warnings, and attributes them to the first caller outside this package."""
    package = os.path.dirname(__file__) + os.sep
    frame: FrameType | None = sys._getframe()
    level = 1
    while frame is not None and frame.f_code.co_filename.startswith(package):
        frame, level = frame.f_back, level + 1
    for text in texts:
        warning = category(str(text))
        warning.code = text.event.get("code") if isinstance(text, Message) else None
        warnings.warn(warning, stacklevel=level)


def as_argument(option: str) -> str:
    """The option of a decision, such as ``--keep Patient ID``, as ``keep=['Patient ID']``."""
    flag, _, value = option.partition(" ")
    return _argument({"name": flag.removeprefix("--"), "value": value or True})


def spell(event: Event, equivalents: Mapping[str, str] = EQUIVALENTS) -> str:
    """The text of an event, with the options that it names written as keyword arguments. An older peer's is unchanged."""
    text: str = event["text"]
    options = [] if event.get("code") == "uncoded" else event.get("options", [])
    for option in reversed(options):
        is_usage = "value" not in option and "placeholder" not in option
        name = option["name"].replace("-", "_")
        if name == "format" and not is_usage:
            # Python has no such argument: the advice is for a node's command line.
            continue
        is_suggested = {"name": option["name"], "value": option.get("value")} in event.get("settings", [])
        equivalent = None if is_suggested else equivalents.get(name)
        argument = name if is_usage else equivalent or _argument(option)
        text = text[: option["start"]] + argument + text[option["end"] :]
    return Message.of(event, text)


def with_arguments(texts: Iterable[str]) -> list[str]:
    """A result's messages, with options written as keyword arguments. Those from a file have no events, and are unchanged."""
    return [str(spell(text.event)) if isinstance(text, Message) else text for text in texts]


def _argument(option: Event) -> str:
    name, value = option["name"].replace("-", "_"), option.get("value")
    if name == "set":
        key, _, assigned = str(value).partition("=")
        return f"settings={{{key!r}: {assigned}}}"
    if name == "list_format" and "=" in str(value):
        column, _, text = str(value).rpartition("=")
        return f"list_format={{{column!r}: {text!r}}}"
    literal = option.get("placeholder") or ("" if value is None else repr(value))
    if (name, value) == ("epsilon", "none"):
        literal = "None"
    return f"{name}=[{literal}]" if literal and name in REPEATED and not isinstance(value, list) else f"{name}={literal}"
