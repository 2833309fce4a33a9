"""Our side of a cell: a scenario with its job, and what `tributary run` says of it. Needs no package."""

from __future__ import annotations

import csv
import hashlib
import json
import shutil
import sys
from pathlib import Path
from typing import Any, Iterable

from . import cells, children, tables
from .cells import Cell

# The share of the agencies that a private job assumes to collude with the aggregator.
COLLUDING = 0.2

JOB = """
name = "bench"
description = "The same rounds as other simulators."
agencies = {agencies}
dataset = "bench"
{data}
{model}
[training]
rounds = {rounds}
learning_rate = 1.0
seed = {seed}

[training.local]
epochs = 1
batch_size = {batch}
learning_rate = {rate}
{privacy}"""

NO_PRIVACY = """
[privacy]
mode = "none"
# Far above what a model changes in a round, so that nothing is cut.
clip_norm = 100.0
"""

PRIVACY = """
[privacy]
mode = "silo"
clip_norm = {clip_norm}
noise_multiplier = {multiplier}
delta = 1e-5

[secure_aggregation]
corrupt_fraction = {colluding}
"""

IMAGES = """
[data]
label = {{ column = "label", classes = {classes} }}
features = [{{ kind = "block", prefix = "p", count = {pixels}, min = 0, max = 255 }}]
"""

TEXTS = """
[data]
label = {{ column = "label", classes = {classes} }}

[data.text]
column = "text"
context = {context}
tokenizer = {{ kind = "bytes" }}
"""

PARTITION = """
[partition]
table = "{folder}/train.csv"
test = "{folder}/test.csv"
agencies = {agencies}
by = "iid"
"""

PARTICIPATION = """
[participation]
cohort = {cohort}
"""


def model(cell: Cell, data: Path) -> str:
    """The job's `[model]`."""
    if cell.model == "mlp":
        return f'[model]\nfamily = "mlp"\nhidden = [{cells.HIDDEN}]\n'
    if cell.model == "cnn":
        return (
            f'[model]\nfamily = "cnn"\nimage = {{ height = {cells.SIDE}, width = {cells.SIDE} }}\n'
            f"channels = {list(cells.FILTERS)}\nkernel = {cells.KERNEL}\npool = {cells.POOL}\n"
        )
    base = hashlib.sha256((data / "base" / "model.safetensors").read_bytes()).hexdigest()
    return (
        f'[model]\nfamily = "encoder"\nbase = "{base}"\nlayers = {cells.LAYERS}\nwidth = {cells.WIDTH}\n'
        f"heads = {cells.HEADS}\nhidden = {cells.INNER}\nvocabulary = {cells.TOKENS}\n"
        f"positions = {cells.CONTEXT}\n\n[model.lora]\nrank = {cells.RANK}\nalpha = {cells.ALPHA}\n"
        f"targets = {json.dumps(cells.TARGETS)}\n"
    )


def privacy(cell: Cell) -> str:
    """The job's `[privacy]`. Its multiplier counts only the noise of agencies that do not collude, but all add theirs."""
    if not cell.is_private:
        return NO_PRIVACY
    multiplier = cells.NOISE_MULTIPLIER * (1 - COLLUDING) ** 0.5
    return PRIVACY.format(clip_norm=cells.CLIP_NORM, multiplier=multiplier, colluding=COLLUDING)


def write_images(data: Path) -> None:
    """Leaves both tables of images as CSV, too."""
    for name in ("train", "test"):
        rows = tables.read(data / f"{name}.bin", cells.PIXELS)
        write_table(["label", *(f"p{i}" for i in range(cells.PIXELS))], rows, data / f"{name}.csv")


def write_texts(cell: Cell, data: Path, folder: Path) -> None:
    """Leaves a folder for each agency, and the frozen encoder among the public files beside them."""
    train, test = (
        [[row[0], row[1:].decode()] for row in tables.read(data / f"{name}.bin", cells.CONTEXT)]
        for name in ("train", "test")
    )
    each = len(train) // cell.agencies
    header = ["label", "text"]
    for number, name in enumerate(names(cell)):
        write_table(header, train[number * each : (number + 1) * each], folder / name / "train.csv")
    write_table(header, test, folder / "test.csv")
    shutil.copytree(data / "base", folder / "assets", dirs_exist_ok=True)


def write_table(header: list[str], rows: Iterable[Iterable[Any]], file: Path) -> None:
    """Writes CSV."""
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("w", newline="") as out:
        lines = csv.writer(out)
        lines.writerow(header)
        lines.writerows(rows)


def names(cell: Cell) -> list[str]:
    """The agencies."""
    return [f"a{number:04}" for number in range(1, cell.agencies + 1)]


def write_scenario(cell: Cell, rounds: int, seed: int, data: Path, folder: Path) -> Path:
    """Writes a scenario and its job into a folder."""
    folder.mkdir(parents=True, exist_ok=True)
    texts = cell.data == "texts"
    labels = len(tables.SUBJECTS) if texts else cells.DIGITS
    columns = (TEXTS if texts else IMAGES).format(
        classes=json.dumps([str(label) for label in range(labels)]), pixels=cells.PIXELS, context=cells.CONTEXT
    )
    job = JOB.format(
        agencies=json.dumps(names(cell)),
        data=columns,
        model=model(cell, data),
        rounds=rounds,
        seed=seed,
        batch=cells.BATCH,
        rate=cells.LEARNING_RATE,
        privacy=privacy(cell),
    )
    (folder / "job.toml").write_text(job)
    scenario = f'job = "job.toml"\nseed = {seed}\n'
    if texts:
        write_texts(cell, data, folder / "data")
        scenario += 'data = "data"\n'
    else:
        scenario += PARTITION.format(folder=data, agencies=cell.agencies)
    if cell.cohort < cell.agencies:
        scenario += PARTICIPATION.format(cohort=cell.cohort)
    (folder / "scenario.toml").write_text(scenario)
    return folder / "scenario.toml"


def run(simulate: Path, scenario: Path, log: Path) -> dict[str, Any]:
    """Runs a scenario. Seconds are the median of its rounds; comparisons with other models are left out."""
    out = scenario.parent / "out"
    children.run([simulate, "run", scenario, "--out", out, "--no-comparisons", "--device", "cpu"], log)
    summary = json.loads((out / "summary.json").read_text())
    return {
        "round_s": summary["round_millis"]["median"] / 1000,
        "accuracy": summary["test_accuracy"],
        "parameters": summary["parameters"],
        "versions": {"tributary": summary["software_version"]},
    }


def run_with_server_step(simulate: Path, scenario: Path, log: Path) -> dict[str, Any]:
    """Runs a scenario with a server step in Python. A sweep does not report the model's size."""
    out = scenario.parent / "server-step"
    shutil.rmtree(out, ignore_errors=True)
    script = Path(__file__).with_name("server_step.py")
    environment = {"TRIBUTARY_SIMULATE": str(simulate), "PYTHONPATH": str(script.resolve().parents[2] / "python/src")}
    children.run([sys.executable, script, scenario, out], log, environment)
    result = json.loads((out / "results.jsonl").read_text())
    return {"round_s": result["round_millis"] / 1000, "accuracy": result["accuracy"], "parameters": None}
