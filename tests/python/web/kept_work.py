"""A researcher and a data steward make ordinary mistakes. The pages keep their work, and do only what they meant."""

from __future__ import annotations

import re

from browsing import Person
from harness import Scene, run

SQL = "SELECT origin, COUNT(*) FROM Flights WHERE hour > 6 GROUP BY origin"
EDITOR = "The card, in TOML"


def signs_in_with_a_double_click(scene: Scene) -> None:
    page = scene.browser.new_context(java_script_enabled=False).new_page()
    page.goto(scene.aggregator("role", "link", "researcher/cat").splitlines()[-1])
    form = page.locator("main form")
    fields = {field.get_attribute("name"): field.input_value() for field in form.locator("input").all()}
    # The browser drops the answer to the first click, together with its cookie.
    dropped = scene.browser.new_context().request.post(
        page.url, form=fields, headers={"Origin": "/".join(page.url.split("/")[:3])}, max_redirects=0
    )
    assert dropped.status < 400, dropped.text()
    page.get_by_role("button", name="Sign in").click()
    assert "researcher/cat" in page.locator("header").inner_text()
    assert "was used before" not in page.locator("main").inner_text()


def approves_the_study(steward: Person) -> None:
    steward.follow("Requests")
    steward.follow("study: Delays by hour of day")
    steward.press("Approve")
    steward.page.reload()
    assert "could not be completed" not in steward.said()


def keeps_a_refused_query(scene: Scene, ada: Person) -> None:
    ada.go(f"/studies/{scene.description['study']}")
    ada.waits_for("approved by 5 of 5")
    ada.reads("of epsilon 1", "is spent")
    ada.press("Run a query under this study")
    ada.fill({"Query": SQL, "Or noise multiplier": "3"})
    ada.press("Preview cost")
    ada.reads("Error: ", "study")
    assert "Run query at" not in ada.said()
    assert ada.page.get_by_label("Query", exact=True).input_value() == SQL
    ada.fill({"Or noise multiplier": "20"})
    ada.press("Preview cost")
    ada.reads("In the study, ")
    ada.press("Run query at 5 agencies")
    ada.waits_for("Download:", reload=False)
    answer = ada.page.url.removeprefix(ada.site)
    ada.reads(SQL)
    ada.press("Edit this query")
    assert ada.page.get_by_label("Query", exact=True).input_value() == SQL

    bob = scene.sign_in("researcher/bob")
    assert bob.go(answer) == 409
    assert bob.go(f"/studies/{scene.description['study']}") == 404
    ada.go(f"/jobs/{scene.description['job']}")
    ada.waits_for("against 0.500 by chance")
    assert bob.go(f"/jobs/{scene.description['job']}") == 200
    assert "AUC" not in bob.said()


def sees_the_jobs_of_the_study(steward: Person) -> None:
    steward.go("/requests?all=yes")
    steward.follow("study: Delays by hour of day")
    rows = steward.page.get_by_role("table", name="Jobs, newest first").get_by_role("row")
    assert "query-" in rows.last.inner_text() and "%" in rows.last.inner_text(), steward.said()


def edits_a_card_in_two_windows(steward: Person) -> None:
    steward.go("/cards/flights")
    first = steward.page
    card = first.get_by_label(EDITOR).input_value()
    steward.page = first.context.new_page()
    steward.go("/cards/flights")
    steward.fill({EDITOR: re.sub('^limits = "', 'limits = "Newer. ', card, flags=re.MULTILINE)})
    steward.press("Preview")
    steward.press("Publish")
    published = steward.page.locator(".lead").inner_text()
    steward.page.reload()
    steward.go("/cards/flights")
    steward.reads("Newer. ", f"version {re.findall('[0-9]+', published)[0]}")

    steward.page = first
    typed = re.sub('^title = "', 'title = "Older ', card, flags=re.MULTILINE)
    steward.fill({EDITOR: typed})
    steward.press("Preview")
    steward.reads("The card has changed since you opened it")
    assert first.get_by_label(EDITOR).input_value().strip() == typed.strip()

    steward.go("/cards/flights")
    steward.press("Discard my text")
    steward.press("Withdraw the card")
    steward.reads("Hidden columns stay hidden")
    steward.follow("Keep the card")
    steward.reads("Newer. ")
    steward.press("Withdraw the card")
    steward.press("Yes, withdraw the card")
    steward.go("/cards/flights")
    steward.reads("The card is withdrawn")
    assert "Newer. " in first.get_by_label(EDITOR).input_value()


def searches_the_audit_log(steward: Person) -> None:
    steward.follow("Audit log")
    steward.fill({"Search for": "dataset card"})
    steward.press("Search")
    events = steward.page.get_by_role("table").get_by_role("row").all_inner_texts()[1:]
    assert all("dataset card" in event for event in events), events
    assert sum("at the desk" in event for event in events) == 2, events


def works_with_mistakes(scene: Scene) -> None:
    steward = Person(scene.browser, scene.inspector, scene.description["desk"], "Open the desk")
    approves_the_study(steward)
    keeps_a_refused_query(scene, scene.sign_in("researcher/ada"))
    sees_the_jobs_of_the_study(steward)
    edits_a_card_in_two_windows(steward)
    searches_the_audit_log(steward)


if __name__ == "__main__":
    run("desk", [signs_in_with_a_double_click, works_with_mistakes])
