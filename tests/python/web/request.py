"""A researcher requests access and asks a question at the portal, and a data steward approves at the desk."""

from __future__ import annotations

import csv
import pathlib
import tempfile

from browsing import Person
from harness import Scene, run

AGENCIES = ["ua", "b6", "ev", "dl", "aa"]


def true_counts(data: pathlib.Path) -> dict[str, int]:
    counts: dict[str, int] = {}
    for agency in AGENCIES:
        with (data / agency / "train.csv").open(newline="") as table:
            for row in csv.DictReader(table):
                counts[row["origin"]] = counts.get(row["origin"], 0) + 1
    return counts


def requests_approves_and_answers(scene: Scene) -> None:
    ada = scene.sign_in("researcher/ada")
    ada.go("/catalogue/b6/flights")
    ada.press("Request access")
    ada.fill({"Title": "Busy airports", "Purpose": "Count the departures of each airport."})
    for name in ["origin", "hour", *AGENCIES]:
        ada.page.get_by_role("checkbox", name=name, exact=True).check()
    ada.press("Send to the agencies")
    ada.follow("View agency decisions")
    ada.waits_for("waiting for the agency's data steward")

    # The second study is the one that the other four agencies have already approved.
    steward = Person(scene.browser, scene.inspector, scene.description["desk"], "Open the desk")
    for title in ["Busy airports", "Delays by hour of day"]:
        steward.follow("Requests")
        steward.waits_for(title)
        steward.follow(f"study: {title}")
        steward.reads("researcher/ada", "hour, origin" if title == "Busy airports" else "on the dataset's card")
        steward.reads("times in 100", "No record leaves", "5 of 5 checks")
        steward.press("Approve")
        steward.reads("Approved")
    ada.waits_for("approved until")

    ada.go(f"/studies/{scene.description['study']}")
    ada.waits_for("approved by 5 of 5")
    ada.press("Run a query under this study")
    ada.fill({"Query": "SELECT origin, COUNT(*) AS n FROM flights GROUP BY origin"})
    ada.press("Preview cost")
    ada.press("Run query at 5 agencies")
    ada.waits_for("Download:", reload=False)
    with tempfile.TemporaryDirectory() as folder:
        text = ada.download("CSV", pathlib.Path(folder)).read_text()
    answer = {row["origin"]: row["n"] for row in csv.DictReader(text.splitlines())}
    # The noise has a standard deviation of a few dozen flights.
    for origin, count in true_counts(pathlib.Path(scene.description["data"])).items():
        assert abs(float(answer[origin]) - count) < 1000, (origin, count, text)


if __name__ == "__main__":
    run("desk", [requests_approves_and_answers])
