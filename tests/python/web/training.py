"""A researcher trains a model in the browser, from the form and from a job file, and an operator checks the federation."""

from __future__ import annotations

import bisect
import csv
import json
import pathlib
import re
import struct
import subprocess
import tempfile
import time

from browsing import SOON, Person
from harness import SCRIPT, Scene, run

DEMO_JOB = (
    pathlib.Path(__file__).parents[3] / "simulations/scenarios/demo/portal/delays.toml"
)


def upload(person: Person, content: bytes) -> None:
    person.page.get_by_label("Job file", exact=True).set_input_files(
        {"name": "job.toml", "mimeType": "application/octet-stream", "buffer": content}
    )
    person.press("Upload")


def wait_until_trained(person: Person) -> None:
    """Waits for as long as the job's rounds advance, however slow the machine is."""
    rounds, since = None, time.monotonic()
    while "Training is finished" not in (text := person.said()):
        current = re.findall(r"(\d+) of \d+ rounds are certified", text)
        if current != rounds:
            rounds, since = current, time.monotonic()
        assert time.monotonic() < since + SOON, text
        time.sleep(2)
        person.page.reload()
    person.inspector.look(person.page)


def exact_auc(scene: Scene, model: pathlib.Path) -> float:
    """Scores a model on the public test rows. The page's own readings carry too much privacy noise for a threshold."""
    table, out = pathlib.Path(scene.description["data"]) / "test.csv", model.with_name("predictions.csv")
    subprocess.run([scene.description["simulate"], "predict", "--model", model, table, "--out", out], check=True)
    labels = [row["late"] for row in csv.DictReader(table.read_text().splitlines())]
    scores = [float(row["probability"]) for row in csv.DictReader(out.read_text().splitlines())]
    late, punctual = (sorted(s for s, label in zip(scores, labels) if label == wanted) for wanted in "10")
    wins = sum(bisect.bisect_left(punctual, score) + bisect.bisect_right(punctual, score) for score in late) / 2
    return wins / (len(late) * len(punctual))


def trains_from_the_form(scene: Scene) -> None:
    """From a dataset's page through invalid input and the epsilon preview to a learning curve and the model's file."""
    ada = scene.sign_in("researcher/ada")
    ada.go(f"/jobs/{scene.description['job']}")
    wait_until_trained(ada)
    ada.follow("Train")
    ada.press("Choose the columns")
    ada.go("/catalogue/b6/flights")
    ada.press("Train a model")
    study = ada.page.get_by_role("radio", name="Delays by hour of day")
    assert study.is_checked(), "the approved study is preselected"
    ada.page.get_by_label("Target", exact=True).select_option("late")
    ada.page.get_by_role("checkbox", name="humid").uncheck()
    ada.fill({"Epsilon": "0,5", "Purpose": f"Predict {SCRIPT} delays"})
    ada.press("Preview cost")
    ada.reads("Nothing was submitted", "Error: enter a positive number")
    # The study allows epsilon 1.
    ada.fill({"Epsilon": "3"})
    ada.press("Preview cost")
    assert ada.page.get_by_role("button", name="Submit to").count() == 0, ada.said()
    ada.fill({"Epsilon": "0.5"})
    ada.page.get_by_role("radio", name="None", exact=True).check()
    assert ada.page.get_by_role("checkbox", name="Evaluate the finished model").is_checked()
    ada.page.get_by_role("checkbox", name="Draw a learning curve").check()
    ada.press("Preview cost")
    ada.reads(
        "At most epsilon 0.", SCRIPT, "distance, hour, month, origin, precip, visib"
    )
    scene.picture("portal-train", ada, ada.page.locator("#epsilon-hint"))
    ada.press("Submit to 5 agencies")
    ada.reads(SCRIPT)
    wait_until_trained(ada)
    curve = ada.part("Model quality")
    assert curve.get_by_role("img").count() > 0, ada.said()
    curve.get_by_text("Show as a table").click()
    readings = [
        float(row)
        for row in re.findall(r"^\d+\t(0\.\d+)", curve.inner_text(), flags=re.MULTILINE)
    ]
    assert len(readings) >= 4, curve.inner_text()
    print("AUC by evaluation:", readings)
    ada.follow("see the model's card")
    ada.unfold("All downloads, and the signed release")
    with tempfile.TemporaryDirectory() as folder:
        model_file = ada.download("Download the model", pathlib.Path(folder))
        model, auc = model_file.read_bytes(), exact_auc(scene, model_file)
        card = ada.download("model-card.json", pathlib.Path(folder)).read_text()
        markdown = ada.download("model-card.md", pathlib.Path(folder)).read_text()
    assert auc > 0.6, auc
    (length,) = struct.unpack("<Q", model[:8])
    assert (
        json.loads(model[8 : 8 + length]) and SCRIPT in json.loads(card)["description"]
    )
    assert "<script" not in markdown, markdown


def trains_from_a_file(scene: Scene) -> None:
    """Uploads invalid files, and then one in UTF-16 with CRLF, whose job waits for data stewards and is cancelled."""
    ada = scene.sign_in("researcher/ada")
    ada.follow("Train")
    ada.follow("upload a job file")
    upload(ada, b"#" * 20_000_000)
    ada.reads("a job file may be at most 1 MiB")
    ada.follow("Choose another file")
    upload(ada, 'description = "Größe"'.encode("cp1252"))
    ada.reads("line 1 is not UTF-8")
    text = DEMO_JOB.read_text().replace('name = "delays"', 'name = "uploaded"')
    upload(
        ada,
        text.replace("\ndataset =", "\ndatset =")
        .replace("\n", "\r\n")
        .encode("utf-16"),
    )
    ada.reads("Nothing was submitted", "datset")
    editor = ada.page.get_by_label("Text of the job file")
    editor.fill(editor.input_value().replace("datset", "dataset"))
    ada.press("Preview cost")
    ada.press("Submit to 5 agencies")
    # The job sets `name_agencies`, so neither an approved study nor automatic approval covers it.
    ada.waits_for("The job waits for a data steward at ")
    ada.follow("Cancel this job")
    ada.press("Cancel the job")
    ada.waits_for("cancelled")
    assert "What the job is waiting for" not in ada.said()


def edits_a_draft(scene: Scene) -> None:
    """The job file that the training form generates can be changed before it is submitted."""
    ada = scene.sign_in("researcher/ada")
    ada.go(
        "/train?dataset=flights&target=distance&columns=origin&epsilon=0.2&family=mlp"
    )
    ada.page.get_by_text("The job file", exact=True).click()
    ada.press("Edit the job file")
    assert (
        'family = "mlp"' in ada.page.get_by_label("Text of the job file").input_value()
    )
    ada.reads("At most epsilon 0.")


def checks_the_federation(scene: Scene) -> None:
    """The operator's page before and after an agency is revoked; other roles are denied access to the page."""
    bob = scene.sign_in("operator/bob")
    bob.follow("Operations")
    bob.reads(
        "5 of 5\nagencies connected",
        "healthy",
        "researcher/ada",
        "The certificate of the authority is valid",
    )
    scene.aggregator("node", "revoke", "aa")
    bob.waits_for("4 of 4")
    assert "revoked" in bob.part("Agencies").inner_text()
    bob.fill({"Find an agency, a person or a project": "ada"})
    bob.press("Search")
    assert "operator/bob" not in bob.part("People").inner_text()
    for member in ["researcher/ada", "auditor/eve"]:
        assert scene.sign_in(member).go("/operations") == 403, member


if __name__ == "__main__":
    run(
        "desk",
        [
            trains_from_the_form,
            trains_from_a_file,
            edits_a_draft,
            checks_the_federation,
        ],
    )
