"""Walks through the portal and a data steward's desk in a real browser, as people do, with scripts switched off.

Arguments: a file that describes the running federation, the browser, and `--pictures FOLDER` for the pictures of the guides.
Every page on the way is looked at by axe, and has to fit a window of 360 pixels.
"""

from __future__ import annotations

import argparse
import datetime
import json
import os
import pathlib
import re
import shutil
import subprocess
import tarfile
import tempfile
import time
from xml.etree import ElementTree

from browsing import SOON, WIDE, Inspector, Person
from playwright.sync_api import Browser, Locator, sync_playwright

# Nothing but the pages of this test is to be loaded.
QUIET = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-first-run"]
# What somebody may type where others read it.
SCRIPT = "<script>document.body.remove()</script>"
SHORT_JOB = pathlib.Path(__file__).parents[2] / "simulations/scenarios/demo/portal/delays.toml"

# The sections that each role has, and how pages answer that are not for all.
SECTIONS = {
    "researcher/joe": ["Catalogue", "Run query", "Train", "Projects", "Studies", "Jobs", "Models", "Notifications"],
    "operator/bob": ["Catalogue", "Run query", "Train", "Projects", "Studies", "Jobs", "Models", "Notifications", "Operations"],
    "auditor/eve": ["Catalogue", "Projects", "Studies", "Jobs", "Models"],
}
FOR_SOME = ["/ask", "/studies/new", "/models/{job}/model-card.json", "/models/{job}/release.tar"]
EVERYWHERE = ["/catalogue", "/catalogue/b6/flights", "/studies", "/jobs", "/jobs/{job}", "/models/{job}"]

# Questions beyond the first, each with what its chart has: bars or lines, and words in it.
DRAWN = {
    "SELECT origin, month, AVG(late) FROM flights GROUP BY origin, month": ("path.line.c2", "JFK"),
    f'SELECT origin, late, AVG(humid) - 60 AS "{SCRIPT} {"W" * 60}" FROM flights GROUP BY 1, 2': ("rect.bar.c1", "-"),
    "SELECT month, hour, COUNT(*) AS n FROM flights GROUP BY 1, 2 ORDER BY n DESC": ("rect.bar", "The first 40 of"),
}


class Walk:
    """The way through all pages. `federation` says where everything is."""

    def __init__(self, browser: Browser, federation: dict, pictures: pathlib.Path | None) -> None:
        self.browser, self.federation, self.pictures = browser, federation, pictures
        self.inspector = Inspector(browser, federation["desk"].split("/enter/")[0])
        self.job, self.study = federation["job"], federation["study"]
        self.ada = self.enter("researcher/ada")
        self.steward = Person(browser, self.inspector, federation["desk"], "Open the desk")

    def aggregator(self, *arguments: str) -> str:
        """The last line that a command on the aggregator's machine prints."""
        program, folder = self.federation["aggregator"]
        command = [program, *arguments, "--data-dir", folder]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{arguments}: {done.stderr}"
        return (done.stdout.strip().splitlines() or [""])[-1]

    def enter(self, member: str) -> Person:
        return Person(self.browser, self.inspector, self.aggregator("role", "link", member), "Sign in")

    def picture(self, name: str, person: Person, until: Locator | None = None) -> None:
        """Keeps the page as it is now for the guides, down to the end of a part of it."""
        if self.pictures is None:
            return
        box = (until or person.page.locator("main")).bounding_box()
        height = person.page.evaluate("scrollY") + box["y"] + box["height"] + 18
        clip = {"x": 0, "y": 0, "width": WIDE["width"], "height": height}
        path = self.pictures / f"{name}.png"
        person.page.screenshot(path=path, full_page=True, clip=clip)
        if shutil.which("pngquant"):
            subprocess.run(["pngquant", "--force", "--skip-if-larger", "--output", path, "48", path], check=False)

    def finds_data(self) -> None:
        """A researcher searches, reads a card and asks for access; what they type stays text."""
        self.ada.waits_for("Waiting for b6;")
        self.ada.reads("1\nstudy of yours waiting", "Your latest results")
        self.picture("portal-overview", self.ada, self.ada.part("Your latest results"))
        self.ada.follow("Catalogue")
        self.ada.fill({"Search for": "weather"})
        self.ada.press("Search")
        self.ada.reads("5 agencies, ", "Flights of UA from New York, 2013", "no commercial use")
        self.picture("portal-catalogue", self.ada)
        self.ada.follow("b6/flights")
        self.ada.reads("GRU NCU", "Whether it arrived more than 15 minutes late")
        self.ada.waits_for("waiting for the agency's data steward")
        self.ada.press("Request access")
        self.ada.press("Send to the agencies")
        self.ada.reads("Nothing was sent", "Title:")
        self.ada.fill({"Title": "Weather and delays", "Purpose": f"Find out {SCRIPT} about rain."})
        self.ada.press("Send to the agencies")
        self.ada.follow("View agency decisions")
        self.ada.reads(SCRIPT)
        self.ada.waits_for("waiting for the agency's data steward")
        self.ada.go(f"/studies/{self.study}")
        self.ada.waits_for("approved by 4 of 5")
        self.picture("portal-study", self.ada, self.ada.part("Agency decisions"))

    def decides(self) -> None:
        """A data steward reads the request, approves both studies and changes a card."""
        attention = self.steward.part("What needs attention").inner_text()
        assert "Delays by hour of day" in attention and "Nothing" not in attention, attention
        for title in ["Weather and delays", "Delays by hour of day"]:
            self.steward.follow("Requests")
            self.steward.waits_for(title)
            self.steward.follow(f"study: {title}")
            if title == "Weather and delays":
                self.steward.reads(SCRIPT)
            else:
                self.picture("desk-request", self.steward, self.steward.page.locator(".review"))
            self.steward.press("Approve")
            self.steward.reads("Approved")
        self.ada.follow("Studies")
        self.ada.follow("Weather and delays")
        self.ada.waits_for("approved until")
        self.ada.reads(SCRIPT)

        self.steward.follow("Cards")
        self.steward.follow("flights")
        card = self.steward.page.get_by_label("The card, in TOML").input_value()
        changed = re.sub('^limits = "', f'limits = "{SCRIPT} ', card, flags=re.M)
        self.steward.fill({"The card, in TOML": changed})
        self.steward.press("Preview")
        self.steward.reads(SCRIPT)
        self.steward.press("Publish")
        self.ada.go("/catalogue/b6/flights")
        self.ada.waits_for(SCRIPT)
        for section in ["Overview", "Budget", "Audit log", "Datasets"]:
            self.steward.follow(section)

    def asks(self) -> None:
        """A question under the study that all agencies have approved by then, and its answer."""
        self.ada.go(f"/studies/{self.study}")
        self.ada.waits_for("approved by 5 of 5")
        self.ada.press("Run a query under this study")
        self.ada.fill({"Query": "SELECT hour, AVG(layte) FROM flights GROUP BY hour"})
        self.ada.press("Preview cost")
        self.ada.reads("line 1, column 18")
        self.ada.fill({"Query": "SELECT hour, AVG(late), COUNT(*) FROM flights GROUP BY hour"})
        self.ada.press("Preview cost")
        self.ada.reads("Cost to each agency: epsilon 0.", "In the study, ")
        self.picture("portal-ask", self.ada)
        self.ada.press("Run query at 5 agencies")
        self.ada.waits_for("95 % interval of AVG(late)", reload=False)
        self.ada.reads("5 agencies, on ")
        assert self.ada.page.get_by_role("img", name="AVG(late) by hour").locator("path.band").count() > 0
        self.picture("portal-answer", self.ada, self.ada.page.locator(".fit.wide").first)
        with tempfile.TemporaryDirectory() as folder:
            lines = self.ada.download("CSV", pathlib.Path(folder)).read_text().splitlines()
            rows = json.loads(self.ada.download("JSON", pathlib.Path(folder)).read_text())
        assert len(rows) == len(lines) - 1, rows
        assert lines[0].startswith("hour,") and any(line.startswith("17,") for line in lines), lines
        self.ada.press("Run again, at the full privacy cost")
        self.ada.follow("Back to the query")
        self.ada.follow("View job")
        self.ada.reads("Query description")

    def draws(self) -> None:
        """Charts of two groupings, of figures below zero under a hostile name and of many groups; each as a file."""
        for sql, (shape, words) in DRAWN.items():
            self.ada.follow("Run query")
            self.ada.fill({"Query": sql})
            self.ada.page.get_by_label("None", exact=True).check()
            self.ada.press("Preview cost")
            self.ada.reads("covers this query")
            self.ada.press("Use this study")
            self.ada.press("Run query at 5 agencies")
            self.ada.waits_for("Download:", reload=False)
            chart = self.ada.page.get_by_role("img")
            assert chart.locator(shape).count() > 0 and chart.locator("text", has_text=words).count() > 0, sql
            link = self.ada.page.get_by_role("link", name="Chart of").inner_text()
            with tempfile.TemporaryDirectory() as folder:
                picture = self.ada.download(link, pathlib.Path(folder))
                assert not list(ElementTree.parse(picture).iterfind(".//{*}script")), sql
                self.inspector.look_at_picture(picture)

    def reads_a_model(self) -> None:
        """A model with where it comes from, and its release, which whoever gets it can verify."""
        self.ada.go(f"/jobs/{self.job}")
        self.ada.waits_for("Training is finished")
        self.ada.reads("against 0.500 by chance", "Download the model", "no commercial use")
        self.ada.follow("View model")
        self.ada.reads("AUC", "against 0.500 by chance", "for a constant prediction", "tributary.load_model(")
        self.picture("portal-model", self.ada, self.ada.part("Using the model"))
        self.ada.unfold("Data lineage", "All downloads, and the signed release")
        self.ada.reads("no commercial use (from b6)")
        with tempfile.TemporaryDirectory() as folder:
            release = self.ada.download("Signed release", pathlib.Path(folder))
            with tarfile.open(release) as archive:
                archive.extractall(folder, **({"filter": "data"} if hasattr(tarfile, "data_filter") else {}))
            command = [self.federation["simulate"], "verify", pathlib.Path(folder) / self.job]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0 and "b6/flights" in done.stdout, done.stdout + done.stderr

    def watches_a_job(self) -> None:
        """A long job as it runs, and its end by a button."""
        text = SHORT_JOB.read_text().replace('name = "delays"', 'name = "long"')
        # A data steward would have to read what its card says.
        text = re.sub(r"^\[card\]\n(.+\n)+", "", text, flags=re.M)
        text = text.replace("rounds = 20\n", "rounds = 900\n").replace("every = 5\n", "every = 900\n")
        with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
            file.write(text)
            file.flush()
            job = self.aggregator("job", "submit", file.name)
        operator = self.enter("operator/bob")
        operator.waits_for("training, round")
        operator.reads("5 of 5\nagencies connected")
        operator.follow("Jobs")
        operator.page.get_by_role("row").filter(has_text=job).get_by_role("link").click()
        operator.waits_for("at the current pace")
        assert 0 <= float(operator.page.get_by_role("progressbar").get_attribute("value") or 0) < 1
        operator.unfold("Privacy cost")
        operator.reads("This page reloads every 10 seconds", "charged to each agency's privacy budget")
        operator.follow("View model")
        operator.reads("This model cannot be exported")
        operator.follow("View job")
        operator.follow("Cancel this job")
        operator.press("Cancel the job")
        operator.waits_for("The job has ended: cancelled")

    def joins_a_project(self) -> None:
        """A project waits at the desk until its steward decides, and only its member finds its page."""
        until = datetime.date.today() + datetime.timedelta(days=60)
        with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
            file.write(f'name = "rain"\ntitle = "Rain"\npurpose = "{SCRIPT}"\nmembers = ["researcher/ada"]\n')
            file.write(f'datasets = ["flights"]\nepsilon = 1.0\nuntil = "{until}"\n')
            file.flush()
            self.aggregator("project", "create", file.name)
        self.steward.follow("Overview")
        self.steward.waits_for("project: Rain")
        self.steward.follow("project: Rain")
        self.steward.page.get_by_role("main").get_by_role("button").first.click()
        self.steward.follow("Overview")
        self.steward.waits_for("What needs attention\n\nNothing.")
        self.ada.follow("Projects")
        self.ada.follow("rain")
        self.ada.waits_for("joined by 1 of 5")
        self.ada.reads(SCRIPT)
        assert self.enter("researcher/joe").go("/projects/rain") == 404

    def keeps_out(self) -> None:
        """Every role has its own pages. A used link, somebody who was revoked and strangers have none."""
        for member, sections in SECTIONS.items():
            person = self.enter(member)
            found = person.page.get_by_role("navigation").get_by_role("link").all_inner_texts()
            assert found == sections, f"{member}: {found}"
            for path in EVERYWHERE:
                expected = 409 if member.startswith("researcher") and path == "/models/{job}" else 200
                assert person.go(path.format(job=self.job)) == expected, f"{member}: {path}"
            for path in FOR_SOME:
                answer = person.page.request.get(person.site + path.format(job=self.job))
                for_researcher = 409 if member.startswith("researcher") and "{job}" in path else 200
                expected = 403 if member.startswith("auditor") else for_researcher
                assert answer.status == expected, f"{member}: {path} {answer.status}"
        joe = self.enter("researcher/joe")
        self.aggregator("role", "revoke", "researcher/joe")
        end = time.monotonic() + SOON
        while joe.go("/jobs") != 401:
            assert time.monotonic() < end, "researcher/joe was revoked and still sees jobs"
        joe.reads("Sign in")

        self.ada.press("Sign out")
        self.ada.reads("These pages are for people with a role")

        link = self.aggregator("role", "link", "auditor/eve")
        for words in ["Running and waiting", "This link was used before"]:
            Person(self.browser, self.inspector, link, "Sign in").reads(words)
        for site in [self.ada.site, self.steward.site]:
            stranger = self.browser.new_context(java_script_enabled=False).new_page()
            assert stranger.goto(site + "/requests").status == 401
            self.inspector.look(stranger)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("federation", type=pathlib.Path)
    parser.add_argument("browser")
    parser.add_argument("--pictures", type=pathlib.Path)
    options = parser.parse_args()
    # The sandbox of browsers does not work for root.
    arguments = QUIET + (["--no-sandbox"] if os.geteuid() == 0 else [])
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=options.browser, args=arguments)
        walk = Walk(browser, json.loads(options.federation.read_text()), options.pictures)
        steps = [walk.finds_data, walk.decides, walk.asks, walk.draws, walk.reads_a_model, walk.watches_a_job]
        for step in [*steps, walk.joins_a_project, walk.keeps_out]:
            start = time.monotonic()
            step()
            print(f"{step.__name__}: {time.monotonic() - start:.1f} s", flush=True)
        browser.close()
    pages = len(walk.inspector.seen)
    assert not walk.inspector.wrong, "\n".join(["", *walk.inspector.wrong])
    print(f"{pages} pages, nothing wrong")


if __name__ == "__main__":
    main()
