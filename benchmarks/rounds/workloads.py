"""The made-up tables and the jobs whose rounds are measured. It needs no package."""

from __future__ import annotations

import json
import math
import random
from pathlib import Path

from questions import CARD

from simulations import cells, ours, tables

from .federation import Workload

CARD_HEAD = CARD.split("[columns]")[0]
LABELS = [str(digit) for digit in range(cells.DIGITS)]
IMAGE_DATA = ours.IMAGES.format(classes=json.dumps(LABELS), pixels=cells.PIXELS)

PRIVATE_TRAINING = """
[privacy]
mode = "{mode}"
epsilon = 4.0
delta = 1e-6
clip_norm = 1.0
sampling_rate = {rate}
[training]
learning_rate = 0.01
momentum = 0.9
optimiser = "sgd"
"""

PERCEPTRON = """
[data]
row_account = false
label = {{ column = "label", positive = "1", negative = "0" }}
features = [{{ kind = "block", prefix = "p", count = 1, min = 0, max = 255 }}]
[model]
family = "mlp"
hidden = [{width}, {width}]
"""

# A state has the parameters and their momentum, in single precision.
STATE_BYTES_PER_PARAMETER = 8


def choose_width(parameters: int) -> int:
    """Returns the width of the largest perceptron with at most so many parameters."""
    return math.isqrt(parameters + 3) - 2


def count_parameters(width: int) -> int:
    """Counts those of a perceptron with one input, two hidden layers and one output."""
    return width * width + 4 * width + 1


def write_perceptron(folder: Path, width: int) -> Workload:
    """A round samples about two of an agency's 200 records, so the model's size determines its cost."""
    table = folder / "numbers.csv"
    ours.write_table(["label", "p0"], ([row % 2, row] for row in range(200)), table)
    sections = PERCEPTRON.format(width=width) + PRIVATE_TRAINING.format(mode="record", rate=0.01)
    card = CARD_HEAD + '[columns]\nlabel.category.values = ["0", "1"]\n'
    return Workload(table, sections, ("--declared-records", 200), card)


def write_simulation(folder: Path, records: int) -> Path:
    """Returns a scenario in which five agencies sample an eighth of their pictures for the perceptron of `simulations.py`."""
    cell = cells.Cell("mlp", agencies=5, cohort=5)
    write_images(folder / "train.csv", records)
    # So few test records take no time to score.
    write_images(folder / "test.csv", 50)
    head = f'name = "timed"\ndescription = "Private rounds."\nagencies = {json.dumps(ours.names(cell))}\ndataset = "timed"\n'
    training = PRIVATE_TRAINING.format(mode="record", rate=0.125)
    (folder / "job.toml").write_text(head + IMAGE_DATA + ours.model(cell, folder) + training + "rounds = 10\n")
    scenario = folder / "scenario.toml"
    scenario.write_text('job = "job.toml"\nseed = 1\n' + ours.PARTITION.format(folder=folder, agencies=cell.agencies))
    return scenario


def write_fit_table(path: Path, rows: int) -> None:
    """Writes twelve numbers, four categories and a label `y`, whose log odds have curves and interactions."""
    generator = random.Random(1)

    def draw_row() -> list[object]:
        x = [generator.gauss(0, 1) for _ in range(12)]
        kinds = [generator.randrange(count) for count in (3, 5, 8, 12)]
        logit = x[0] - 0.7 * x[1] + 0.6 * x[2] * x[3] + math.sin(2 * x[4]) + 0.5 * abs(x[5]) - 1
        logit += 0.3 * (kinds[0] - 1) + 0.5 * (kinds[2] % 3 == 0) * x[6]
        label = "yes" if generator.random() < 1 / (1 + math.exp(-logit)) else "no"
        return [*(f"{value:.3f}" for value in x), *(f"k{kind}" for kind in kinds), label]

    header = [*(f"x{at}" for at in range(12)), *(f"c{at}" for at in range(4)), "y"]
    ours.write_table(header, (draw_row() for _ in range(rows)), path)


def write_images(path: Path, count: int) -> None:
    ours.write_table(["label", *(f"p{at}" for at in range(cells.PIXELS))], tables.make_images(count), path)
