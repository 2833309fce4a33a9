"""Two rules for every page: what its reader came for is on the first screen, and its text has no command line."""

from __future__ import annotations

import pathlib
import re

from playwright.sync_api import Page, ViewportSize

LAPTOP: ViewportSize = {"width": 1280, "height": 800}
SETTINGS = pathlib.Path(__file__).parents[3] / "docs/reference/settings"

# The parts that a kind of page must show without scrolling, by a selector that identifies that kind.
FIRST_SCREEN = {
    ".review:has(#summary)": [
        *(
            f'#summary dt:text-is("{term}") + dd'
            for term in ["Who", "Why", "Computes", "Columns", "Budget", "Risk", "What leaves"]
        ),
        "#checks",
        "#decision",
    ],
    "#unusual": ["#unusual"],
    ".review .refusal": ["#decision > .refusal button"],
    "#result:has(a.button):has(.metric)": ["#result .metrics", "#result a.button", "#result pre", "#result .narrow"],
}

# A page's own text, without the section for operators, the messages that commands also print, and a user's files.
TEXT = """() => {
    const main = document.querySelector('main')?.cloneNode(true);
    if (!main || main.querySelector('h1').textContent == 'Operations') return '';
    main.querySelectorAll('#operators, .message, .wrong .note, textarea, pre.text').forEach(part => part.remove());
    const texts = [], walker = document.createTreeWalker(main, NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) texts.push(walker.currentNode.data);
    return texts.join(' ');
}"""


def setting_names() -> set[str]:
    """Returns the daemons' and the policy's settings that cannot be mistaken for ordinary words."""
    text = "".join((SETTINGS / f"{name}.md").read_text() for name in ["aggregator", "node", "policy"])
    names = set(re.findall(r"^\| `(\w*[_.][\w.]+)`", text, flags=re.MULTILINE))
    assert {"max_epsilon_per_job", "log_json"} <= names, names
    return names


COMMAND_LINE = re.compile(
    r"(?<![\w-])--[a-z][\w-]*|\b(?:tributary|simulate|agency-node) [a-z]+|\w+\.toml\b|\w+_\w+ = \d|\b(?:"
    + "|".join(map(re.escape, sorted(setting_names())))
    + r")\b"
)


def command_line_problems(page: Page) -> list[str]:
    """Names the commands, options and settings outside the section for operators."""
    return [f"it names {found!r} outside the section for operators" for found in COMMAND_LINE.findall(page.evaluate(TEXT))]


def first_screen_problems(page: Page) -> list[str]:
    """Names the parts that are missing, folded or not wholly within a laptop's window."""
    page.set_viewport_size(LAPTOP)
    problems = []
    for kind, parts in FIRST_SCREEN.items():
        for part in parts if page.locator(kind).count() else []:
            found = page.locator(part).first
            box = found.bounding_box() if found.is_visible() else None
            if box is None:
                problems.append(f"{part} is not shown")
            elif box["y"] + box["height"] > LAPTOP["height"] or box["x"] + box["width"] > LAPTOP["width"]:
                problems.append(f"{part} ends at {box['y'] + box['height']:.0f} pixels, beyond the first screen")
    return problems
