"""People at a real browser without scripts, and the inspector that looks at every page they come to."""

from __future__ import annotations

import contextlib
import pathlib
import re
import time

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Error, Locator, Page, Route
from web.page_rules import command_line_problems, first_screen_problems

WIDE, NARROW = {"width": 1100, "height": 900}, {"width": 360, "height": 740}
# Seconds that something may take which follows by itself, on a busy machine.
SOON = 120

# Texts of the charts in sight that are too small to read, leave their drawing or lie on each other.
CHART_PROBLEMS = """() => [...document.querySelectorAll('.fit svg, svg:root')].flatMap(svg => {
    const frame = svg.getBoundingClientRect(), found = [];
    const texts = [...svg.querySelectorAll('text')].map(text => [text.textContent, text.getBoundingClientRect()]);
    texts.filter(() => frame.width).forEach(([words, a], i) => {
        if (a.height < 11) found.push(`too small: ${words}`);
        if (a.left < frame.left - 2 || a.right > frame.right + 2) found.push(`outside its chart: ${words}`);
        const over = ([, b]) => a.left < b.right && b.left < a.right && a.top + 2 < b.bottom && b.top + 2 < a.bottom;
        if (texts.slice(0, i).some(over)) found.push(`on another text: ${words}`);
    });
    return found;
})"""


class Inspector:
    """Looks at pages in a window of its own, which has scripts: axe is one."""

    def __init__(self, browser: Browser, site: str) -> None:
        self.page = browser.new_context().new_page()
        self.page.set_default_timeout(SOON * 1000)
        self.page.route("**/*", self.answer)
        self.html = ""
        self.axe = Axe()
        self.seen: set[tuple[str, ...]] = set()
        self.wrong: list[str] = []
        # It has to see what is wrong with this page, which comes from here and asks nobody for anything.
        chart = "<div class=fit><svg><text x=-9 y=20>a</text><text x=-9 y=20>b</text></svg></div>"
        bad = f"<title>Bad</title><script></script><input>{chart}<pre>" + "a" * 99
        bad += "</pre><main><h1>Bad</h1>Set max_delta with --force." + "<br>" * 60 + "<p id=unusual>Late</p></main>"
        found = " ".join(self.problems(site + "/bad", bad))
        expected = ["script", "label", "pixels wide", "outside its", "on another", "--force", "max_delta", "first screen"]
        assert all(word in found for word in expected), found

    def look(self, page: Page) -> None:
        """Notes what is wrong with a page that was not seen before."""
        for attempts_left in reversed(range(10)):
            try:
                address, title, html = page.url.split("?")[0], page.title(), page.content()
                break
            except Error:
                # A page that reloads itself cannot be read at that moment.
                if not attempts_left:
                    raise
                page.wait_for_load_state()
        # One with other parts is another page: a question before and after its answer, an overview for each role.
        kind = (address, title, *re.findall("<h2.*?</h2>", html))
        if kind in self.seen:
            return
        self.seen.add(kind)
        self.wrong += [f"{title}, {address}: {problem}" for problem in self.problems(page.url, html)]

    def look_at_picture(self, file: pathlib.Path) -> None:
        """Notes what is wrong with a chart that is opened as a file."""
        page = self.page.context.new_page()
        page.goto(file.as_uri())
        self.wrong += [f"{file.name}: {problem}" for problem in page.evaluate(CHART_PROBLEMS)]
        page.close()

    def answer(self, route: Route) -> None:
        """Gives this window the page as the other one has it. Only the style comes from the site."""
        if route.request.is_navigation_request():
            route.fulfill(body=self.html, content_type="text/html; charset=utf-8")
        else:
            route.fallback()

    def problems(self, address: str, html: str) -> list[str]:
        self.html = html
        self.page.goto(address.split("#")[0])
        found = first_screen_problems(self.page) + command_line_problems(self.page)
        self.page.set_viewport_size(WIDE)
        # axe skips what is folded.
        self.page.evaluate("document.querySelectorAll('details').forEach(part => part.open = true)")
        if self.page.evaluate("document.scripts.length"):
            found.append("it has a script")
        # In the dark nothing but colours is another.
        for scheme, rules in [("light", {}), ("dark", {"runOnly": ["color-contrast"]})]:
            self.page.emulate_media(color_scheme=scheme)
            response = self.axe.run(self.page, options={"resultTypes": ["violations"], **rules}).response
            for rule in response["violations"]:
                found += [f"{rule['id']} in the {scheme}: {node['html'][:120]}" for node in rule["nodes"]]
        found += self.page.evaluate(CHART_PROBLEMS)
        self.page.set_viewport_size(NARROW)
        found += [f"in a narrow window {problem}" for problem in self.page.evaluate(CHART_PROBLEMS)]
        width = self.page.evaluate("document.documentElement.scrollWidth")
        if width > NARROW["width"]:
            found.append(f"it is {width} pixels wide in a window of {NARROW['width']}")
        return found


class Person:
    """Somebody at a browser of their own, without scripts."""

    def __init__(self, browser: Browser, inspector: Inspector, link: str, button: str) -> None:
        self.page = browser.new_context(java_script_enabled=False, viewport=WIDE).new_page()
        self.page.set_default_timeout(SOON * 1000)
        self.inspector, self.site = inspector, link.split("/enter/")[0]
        self.page.goto(link)
        self.press(button)

    def go(self, path: str) -> int:
        """Opens a page by its address; returns how it was answered."""
        answer = self.page.goto(self.site + path)
        self.inspector.look(self.page)
        return answer.status

    def follow(self, words: str) -> None:
        """Follows the first link of these words."""
        self.page.get_by_role("link", name=words, exact=True).first.click()
        self.inspector.look(self.page)

    def press(self, button: str) -> None:
        self.page.get_by_role("button", name=button).first.click()
        self.inspector.look(self.page)

    def unfold(self, *summaries: str) -> None:
        for summary in summaries:
            self.page.locator("summary").get_by_text(summary, exact=True).first.click()

    def fill(self, fields: dict[str, str]) -> None:
        for label, text in fields.items():
            self.page.get_by_label(label, exact=True).fill(text)

    def part(self, heading: str) -> Locator:
        """The part of the page with this heading."""
        return self.page.locator("section", has=self.page.get_by_role("heading", name=heading, exact=True))

    def reads(self, *texts: str) -> None:
        """Expects words on the page."""
        said = self.page.locator("body").inner_text()
        for text in texts:
            assert text in said, f"{text!r} is not on {self.page.url}:\n{said}"

    def waits_for(self, text: str, reload: bool = True) -> None:
        """Looks at the page again until it says this; one that is read again by itself is left alone."""
        end = time.monotonic() + SOON
        while text not in self.said():
            assert time.monotonic() < end, f"{text!r} does not come on {self.page.url}:\n{self.said()}"
            time.sleep(0.3)
            if reload:
                self.page.reload()
        self.inspector.look(self.page)

    def said(self) -> str:
        # The page may be on its way just now.
        with contextlib.suppress(Exception):
            return self.page.locator("body").inner_text()
        return ""

    def download(self, link: str, folder: pathlib.Path) -> pathlib.Path:
        with self.page.expect_download() as waiting:
            self.page.get_by_role("link", name=link, exact=True).click()
        path = folder / waiting.value.suggested_filename
        waiting.value.save_as(path)
        return path
