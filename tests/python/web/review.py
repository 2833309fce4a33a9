"""A data steward reads a query, analyses and a training job. The inspector checks that each fits the first screen."""

from __future__ import annotations

import contextlib
import pathlib
import subprocess
from collections.abc import Iterator

from browsing import Person
from harness import Scene, run

DEMO_JOB = pathlib.Path(__file__).parents[3] / "simulations/scenarios/demo/portal/delays.toml"

# Each request, with what the first screen must say about it.
REQUESTS: list[tuple[list[str], list[str]]] = [
    (
        ["query", "SELECT origin, AVG(humid) FROM flights WHERE hour > 6 GROUP BY origin"],
        ["Query on flights", "hour is above 6", "hour, humid, origin", "at most 52 times in 100"],
    ),
    (
        [
            "regress",
            "late ~ ns(humid, df=3) + murk",
            "flights",
            "--family=logistic",
            "--by=origin",
            "--derive=murk = precip / (visib + 1)",
        ],
        [
            "ns(humid, df=3)",
            "as precip / (visib + 1)",
            "separately for each value of origin",
            "humid, late, origin, precip, visib",
        ],
    ),
    (["rates", "Surv(distance, late) ~ origin", "flights"], ["distance, late, origin"]),
    (["job", "submit", str(DEMO_JOB)], ["delays", "Trains, in 20 rounds", "would name this agency"]),
]


@contextlib.contextmanager
def submitted(scene: Scene, arguments: list[str]) -> Iterator[None]:
    """Runs a command, which may wait for the steward, for as long as the context lasts."""
    program, folder = scene.description["aggregator"]
    with subprocess.Popen([program, *arguments, "--data-dir", folder]) as process:
        try:
            yield
        finally:
            process.kill()


def reads_and_denies(scene: Scene) -> None:
    # The showcase approves small queries automatically.
    policy = pathlib.Path(scene.description["policy"])
    policy.write_text(policy.read_text().replace("\nmax_epsilon = 2.0", "\nmax_epsilon = 0.001"))
    steward = Person(scene.browser, scene.inspector, scene.description["desk"], "Open the desk")
    for arguments, expected in REQUESTS:
        with submitted(scene, arguments):
            steward.follow("Overview")
            # A study waits from the start.
            steward.waits_for("2\nawaiting decision")
        steward.part("What needs attention").get_by_role("link").filter(has_not_text="study: ").first.click()
        scene.inspector.look(steward.page)
        steward.reads("No record leaves", *expected)
        steward.fill({"Reason": "Only a test"})
        steward.press("Deny")
        steward.follow("Back to the request")
        steward.reads("Only a test")
        steward.follow("Overview")
        steward.waits_for("1\nawaiting decision")


if __name__ == "__main__":
    run("desk", [reads_and_denies])
