"""Shows how far a program is: as a bar in notebooks and on terminals, in a few lines elsewhere.

Knows the programs' events.
"""

from __future__ import annotations

import sys
import time
import warnings
from typing import Any, Callable, Optional

from ._messages import Event, spell

#: Seconds between two drawings of a bar, and between two lines.
DRAWN, LINE = 0.1, 10.0
FORMAT = "{percentage:3.0f}%|{bar}| {n_fmt}/{total_fmt} [{elapsed}<{remaining}{postfix}]"


def display(shown: bool) -> Display:
    """What fits the place: a bar needs tqdm, and somebody who sees it."""
    if not shown:
        return Display()
    if sys.stderr.isatty() or "ipykernel" in sys.modules:
        try:
            with warnings.catch_warnings():
                # Without ipywidgets it draws a bar of letters, and says so each time.
                warnings.simplefilter("ignore")
                from tqdm.auto import tqdm
        except ImportError:
            return Lines()
        return Bar(tqdm)
    return Lines()


def without_progress(notes: bool = True) -> Display:
    """A display for a short command, whose caller issues the warnings afterwards."""
    shown = Display()
    shown.quiet, shown.on_warning = not notes, None
    return shown


class Display:
    """Shows nothing but what a program says besides: warnings."""

    shown = False

    def __init__(self) -> None:
        self.done = 0
        self.of: Optional[int] = None
        self.text = ""
        #: When it may be drawn again.
        self.due = 0.0
        #: The newest loss on the held-out records.
        self.loss: Optional[float] = None
        #: What is done with a warning as it comes. By default it is printed.
        self.on_warning: Optional[Callable[[str], None]] = lambda text: self.say(f"warning: {text}")
        #: Whether notes are left out.
        self.quiet = False

    @property
    def status(self) -> str:
        """The current activity, and the loss."""
        loss = "" if self.loss is None else f"loss {self.loss:.3f}"
        return ", ".join(filter(None, [self.text, loss]))

    def take(self, event: Event) -> None:
        """Hears an event."""
        kind = event["event"]
        self.loss = event.get("loss", self.loss)
        if kind == "warning" and self.on_warning:
            self.on_warning(spell(event))
        elif kind in ("note", "text") and not self.quiet:
            self.say(("note: " if kind == "note" else "") + spell(event))
        elif kind == "doing":
            self.text = event["text"]
        elif kind == "round":
            self.done, self.of = event["round"], event["of"]
            epsilon = f", epsilon {event['epsilon']:.2f}" if "epsilon" in event else ""
            self.text = f"{event['agencies']} agencies{epsilon}"
        elif kind == "cell":
            self.done, self.of = event["done"], event["of"]
        elif kind == "end":
            self.text = ""

    def say(self, line: str) -> None:
        """Passes on a line of text."""
        print(line, file=sys.stderr)

    def draw(self) -> None:
        """Shows what was heard."""

    def close(self) -> None:
        """Nothing more will come."""


class Lines(Display):
    """For logs: a line now and then, and one at the end."""

    shown = True
    line = ""

    def draw(self) -> None:
        if time.monotonic() >= self.due:
            self.close()

    def close(self) -> None:
        line = f"{self.done} of {self.of}  {self.status}".rstrip() if self.of else self.status
        if line != self.line:
            self.line, self.due = line, time.monotonic() + LINE
            self.say(line)


class Bar(Display):
    """A bar of tqdm."""

    shown = True

    def __init__(self, tqdm: Callable[..., Any]) -> None:
        super().__init__()
        self.bar = tqdm(bar_format=FORMAT)

    def say(self, line: str) -> None:
        self.bar.write(line, file=sys.stderr)

    def draw(self) -> None:
        if time.monotonic() >= self.due:
            self.due = time.monotonic() + DRAWN
            if self.bar.total != self.of:
                self.bar.reset(self.of)
            self.bar.n = self.done
            self.bar.set_postfix_str(self.status)

    def close(self) -> None:
        self.due = 0.0
        self.draw()
        self.bar.close()
