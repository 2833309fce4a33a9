"""The pages of a regression, survival curves, a Table 1 and a measurement for synthetic tables, with their downloads."""

from __future__ import annotations

import json
import pathlib
import tempfile
from xml.etree import ElementTree

from browsing import Person
from harness import Scene, run


def open_result(scene: Scene, *command: str) -> Person:
    """Runs an analysis at the agencies, opens its page, and checks that the JSON download is of that job."""
    job = json.loads(
        scene.aggregator(*command, "--epsilon", "0.5", "--format", "json")
    )["job"]
    bob = scene.sign_in("operator/bob")
    assert bob.go(f"/jobs/{job}") == 200
    bob.follow("View answer")
    bob.reads("Query description", "Cost to each agency")
    with tempfile.TemporaryDirectory() as folder:
        assert (
            json.loads(bob.download("JSON", pathlib.Path(folder)).read_text())["job"]
            == job
        )
    return bob


def check_plot(scene: Scene, person: Person, words: str) -> None:
    """Checks that the page's plot contains `words`, and that the downloaded SVG has legible labels and no scripts."""
    assert person.page.locator("figure svg text", has_text=words).count() > 0, (
        person.said()
    )
    with tempfile.TemporaryDirectory() as folder:
        plot = person.download("Plot (SVG)", pathlib.Path(folder))
        assert not list(ElementTree.parse(plot).iterfind(".//{*}script"))
        scene.inspector.look_at_picture(plot)


def reads_a_regression(scene: Scene) -> None:
    bob = open_result(
        scene,
        "regress",
        "--family",
        "logistic",
        "late ~ humid + visib + origin",
        "flights",
    )
    check_plot(scene, bob, "humid")


def reads_survival_curves(scene: Scene) -> None:
    # The table has no durations; any positive column serves to draw the page.
    bob = open_result(scene, "survival", "Surv(humid, late) ~ origin", "flights")
    check_plot(scene, bob, "JFK")


def reads_a_table_1(scene: Scene) -> None:
    bob = open_result(
        scene, "table1", "flights", "--columns", "distance,humid,late", "--by", "origin"
    )
    bob.reads("distance", "JFK")


def reads_a_measurement(scene: Scene) -> None:
    with tempfile.TemporaryDirectory() as folder:
        out = str(pathlib.Path(folder) / "synthetic")
        open_result(
            scene,
            "synthesize",
            "flights",
            "--columns",
            "late,origin,humid",
            "--rows",
            "100",
            "--out",
            out,
        )


if __name__ == "__main__":
    run(
        "desk",
        [
            reads_a_regression,
            reads_survival_curves,
            reads_a_table_1,
            reads_a_measurement,
        ],
    )
