"""A browser's window, for tests that need no more than links and forms: a plain HTTP client, or real Chromium."""

from __future__ import annotations

import abc
import contextlib
import html
import os
import re
import ssl
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

# Seconds that something may take, on a busy machine.
SOON = 60


class Window(abc.ABC):
    """Each has cookies of its own. After every step it is where redirections and `Refresh: 0` lead."""

    @abc.abstractmethod
    def open(self, address: str) -> int:
        """Returns how it was answered."""

    @abc.abstractmethod
    def follow(self, link: str) -> None: ...

    @abc.abstractmethod
    def press(self, button: str, **fields: str) -> None: ...

    @abc.abstractmethod
    def address(self) -> str: ...

    @abc.abstractmethod
    def text(self) -> str: ...

    def reads(self, *texts: str) -> None:
        for text in texts:
            assert text in self.text(), f"{text!r} is not on {self.address()}:\n{self.text()}"


class Plain(Window):
    """Keeps cookies, and knows nothing of `SameSite` or of a content security policy."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        direct, cookies = urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor()
        self.opener = urllib.request.build_opener(direct, cookies, urllib.request.HTTPSHandler(context=tls))
        self.url = self.html = ""

    def open(self, address: str, form: bytes | None = None) -> int:
        try:
            answer = self.opener.open(urllib.parse.urljoin(self.url, address), form, SOON)
        except urllib.error.HTTPError as refusal:
            answer = refusal
        with answer:
            self.url, self.html = answer.url, answer.read().decode()
        _, leads_on, target = answer.headers.get("refresh", "").partition("0; url=")
        return self.open(target) if leads_on else int(answer.status)

    def follow(self, link: str) -> None:
        self.open(html.unescape(re.findall(f'href="([^"]*)"[^>]*>{link}</a>', self.html)[0]))

    def press(self, button: str, **fields: str) -> None:
        forms = [form for form in re.findall("<form.*?</form>", self.html, re.S) if f">{button}</button>" in form]
        assert forms, f"no {button!r} on {self.url}:\n{self.text()}"
        hidden = dict(re.findall('type="hidden" name="([^"]*)" value="([^"]*)"', forms[0]))
        action = "".join(re.findall('action="([^"]*)"', forms[0]))
        self.open(action, urllib.parse.urlencode(hidden | fields).encode())

    def address(self) -> str:
        return self.url

    def text(self) -> str:
        return " ".join(html.unescape(re.sub("<[^>]*>", " ", self.html)).split())


class Real(Window):
    """`look` sees every page that it stays on."""

    def __init__(self, page: Any, look: Callable[[Any], None]) -> None:
        self.page, self.look = page, look

    def open(self, address: str) -> int:
        status = self.page.goto(address).status
        self.look(self.page)
        return int(status)

    def follow(self, link: str) -> None:
        self.click("link", link)

    def press(self, button: str, **fields: str) -> None:
        for name, text in fields.items():
            self.page.locator(f"input[name={name}]").fill(text)
        self.click("button", button)

    def click(self, role: str, name: str) -> None:
        with self.page.expect_navigation():
            self.page.get_by_role(role, name=name, exact=True).click()
        for passing in ["You are signed in as", "Sign out at your organisation, too"]:
            self.page.get_by_text(passing).wait_for(state="detached")
        self.page.wait_for_load_state()
        self.look(self.page)

    def address(self) -> str:
        return str(self.page.url)

    def text(self) -> str:
        return str(self.page.locator("body").inner_text())


@contextlib.contextmanager
def plain_windows(authority: str) -> Iterator[Callable[[], Window]]:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(authority)
    yield lambda: Plain(tls)


@contextlib.contextmanager
def real_windows(program: str, site: str) -> Iterator[Callable[[], Window]]:
    """Without scripts. The pages of `site` have to pass axe, and to fit a telephone."""
    from axe_playwright_python.sync_playwright import Axe
    from playwright.sync_api import sync_playwright

    quiet = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-first-run"]
    # The sandbox of browsers does not work for root.
    arguments = quiet + (["--no-sandbox"] if os.geteuid() == 0 else [])
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=arguments)
        # The test's certificate is its own authority, which no browser knows.
        settings: dict[str, Any] = {"ignore_https_errors": True, "viewport": {"width": 360, "height": 740}}
        inspector, seen = browser.new_context(**settings).new_page(), set()

        def look(page: Any) -> None:
            if not page.url.startswith(site) or page.title() in seen:
                return
            seen.add(page.title())
            # Axe is a script: it gets the page in a window that has them.
            inspector.route(site + "/copy", lambda route: route.fulfill(body=page.content(), content_type="text/html"))
            inspector.goto(site + "/copy")
            inspector.unroute(site + "/copy")
            wrong = [rule["id"] for rule in Axe().run(inspector).response["violations"]]
            assert not wrong, f"{page.title()}: {wrong}"
            assert inspector.evaluate("document.documentElement.scrollWidth") <= 360, page.title()

        def window() -> Window:
            page = browser.new_context(java_script_enabled=False, **settings).new_page()
            page.set_default_timeout(SOON * 1000)
            return Real(page, look)

        yield window
        browser.close()
