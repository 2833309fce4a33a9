"""Starts Chromium for a script that `tests/tests/web/walk.rs` runs, and reports what is wrong with the pages.

A script ends with `run(site, steps)`. Every page that a `Person` reaches is checked by axe in the light and the dark
scheme, and has to fit a window that is 360 pixels wide.
"""

from __future__ import annotations

import argparse
import dataclasses
import json
import os
import pathlib
import shutil
import subprocess
import time
from collections.abc import Callable, Sequence
from typing import Any

from browsing import WIDE, Inspector, Person
from playwright.sync_api import Browser, Locator, sync_playwright

# Chromium flags that turn off its own network requests, so that it loads only the pages under test.
QUIET = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
]
# A script injection to type into fields that other users see. The pages must escape it.
SCRIPT = "<script>document.body.remove()</script>"


@dataclasses.dataclass
class Scene:
    """What the steps of a script share. `description` is the JSON that the Rust test has passed."""

    browser: Browser
    inspector: Inspector
    description: dict[str, Any]
    pictures: pathlib.Path | None

    def aggregator(self, *arguments: str) -> str:
        """Runs an `aggregator` subcommand and returns its output; needs the key `aggregator` in `description`."""
        program, folder = self.description["aggregator"]
        done = subprocess.run(
            [program, *arguments, "--data-dir", folder],
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, f"{arguments}: {done.stderr}"
        return done.stdout.strip()

    def sign_in(self, member: str) -> Person:
        """Signs a person in at the portal. `member` is a role and a name, such as `researcher/ada`."""
        link = self.aggregator("role", "link", member).splitlines()[-1]
        return Person(self.browser, self.inspector, link, "Sign in")

    def picture(self, name: str, person: Person, until: Locator | None = None) -> None:
        """With `--pictures`, saves a screenshot for the guides, cut off below the element `until` (default: `main`)."""
        if self.pictures is None:
            return
        box = (until or person.page.locator("main")).bounding_box()
        assert box is not None
        path = self.pictures / f"{name}.png"
        height = person.page.evaluate("scrollY") + box["y"] + box["height"] + 18
        person.page.screenshot(
            path=path,
            full_page=True,
            clip={"x": 0, "y": 0, "width": WIDE["width"], "height": height},
        )
        if shutil.which("pngquant"):
            subprocess.run(
                [
                    "pngquant",
                    "--force",
                    "--skip-if-larger",
                    "--output",
                    path,
                    "48",
                    path,
                ],
                check=False,
            )


def run(site: str, steps: Sequence[Callable[[Scene], None]]) -> None:
    """Runs the steps in order. `site` is the key of the description that holds an address of the pages under test."""
    parser = argparse.ArgumentParser()
    parser.add_argument("description", type=pathlib.Path)
    parser.add_argument("browser")
    parser.add_argument("--pictures", type=pathlib.Path)
    options = parser.parse_args()
    description = json.loads(options.description.read_text())
    # The sandbox of browsers does not work for root.
    arguments = QUIET + (["--no-sandbox"] if os.geteuid() == 0 else [])
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=options.browser, args=arguments
        )
        inspector = Inspector(browser, "/".join(description[site].split("/")[:3]))
        scene = Scene(browser, inspector, description, options.pictures)
        for step in steps:
            start = time.monotonic()
            step(scene)
            print(f"{step.__name__}: {time.monotonic() - start:.1f} s", flush=True)
        browser.close()
    assert not inspector.wrong, "\n".join(["", *inspector.wrong])
    print(f"{len(inspector.seen)} pages, nothing wrong")
