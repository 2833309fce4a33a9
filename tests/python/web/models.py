"""An operator promotes, rolls back and recalls versions in the portal, and a steward follows them at the desk."""

from __future__ import annotations

from browsing import Person
from harness import SCRIPT, Scene, run

REASON = "The labels of one export were wrong."


def states(person: Person) -> list[str]:
    """The badges on the page of models, from the newest version to the oldest."""
    person.follow("Models")
    return person.part("stays").locator(".badge").all_inner_texts()


def others_only_look(scene: Scene) -> None:
    for member in ["researcher/ada", "auditor/eve"]:
        person = scene.sign_in(member)
        assert states(person) == ["candidate", "current", "superseded"]
        assert person.page.locator(".decisions a").count() == 0, member
        person.follow("stays@3")
        path = person.page.url.removeprefix(person.site)
        assert [person.go(f"{path}/{action}") for action in ["promote", "recall"]] == [403, 403], member


def promotes_and_rolls_back(scene: Scene) -> None:
    bob = scene.sign_in("operator/bob")
    bob.follow("Models")
    bob.reads("get version 2", "held-out records of 3 agencies", "do not show which version is better")
    bob.follow("Promote stays@3")
    bob.reads("switch to version 3")
    scene.picture("portal-promote", bob)
    bob.press("Make stays@3 current")
    assert states(bob) == ["current", "superseded", "superseded"]
    bob.follow("Roll back stays@2")
    bob.press("Make stays@2 current")
    assert states(bob) == ["superseded", "current", "superseded"]
    bob.follow("stays@2")
    assert bob.page.locator(".metric", has_text="95 % interval").count() == 2, bob.said()
    scene.picture("portal-version", bob)


def recalls(scene: Scene) -> None:
    bob = scene.sign_in("operator/bob")
    bob.follow("Models")
    bob.follow("Recall stays@3")
    bob.reads("cannot be undone", "No current version changes")
    bob.press("Recall stays@3")
    bob.reads("Nothing was changed")
    bob.fill({"Reason": REASON})
    scene.picture("portal-recall", bob)
    bob.press("Recall stays@3")
    assert states(bob) == ["recalled", "current", "superseded"]
    scene.picture("portal-models", bob)
    bob.follow("Recall stays@1")
    bob.fill({"Reason": SCRIPT})
    bob.press("Recall stays@1")
    bob.reads(SCRIPT)
    for name, path in [("portal-results", "/"), ("portal-jobs", "/jobs")]:
        bob.go(path)
        assert bob.page.locator(".badge.bad", has_text="recalled").count() == 2, bob.said()
        assert bob.page.locator(".badge.good").all_inner_texts() == ["current"], bob.said()
        scene.picture(name, bob)


def the_desk_follows(scene: Scene) -> None:
    steward = Person(scene.browser, scene.inspector, scene.description["desk"], "Open the desk")
    steward.follow("Models")
    steward.waits_for(SCRIPT)
    assert states(steward) == ["recalled", "current", "recalled"]
    steward.reads(REASON, "for training alone", "for stays@1", "not compared yet", "held-out records")
    scene.picture("desk-models", steward)
    steward.follow("stays@2")
    steward.reads("Gain at this agency", "Download the signed release")
    scene.picture("desk-model", steward)


if __name__ == "__main__":
    run("desk", [others_only_look, promotes_and_rolls_back, recalls, the_desk_follows])
