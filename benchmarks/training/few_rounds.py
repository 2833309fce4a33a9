"""Compares the defaults of a private job that states few rounds with tuned settings, on five tasks.

    python benchmarks/training/few_rounds.py /usr/share/datasets/fashion-mnist DATA/acs_income_states/CO.csv

The folder is that of Debian's package dataset-fashion-mnist, and benchmarks/accuracy/README.md names the source of the table.
The tasks clothes and digits helped to choose the defaults, and the other three did not.
The script prints a line of JSON for each run, and then a table. Needs scikit-learn.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pandas
import torch
import tributary
from network_tasks import TASKS
from published import Records, read_pictures, summarise
from sklearn.datasets import load_digits, make_classification
from torch import nn
from torch.nn import functional

#: The most records for validation, and for the test.
HELD_OUT = 3000


@dataclass(frozen=True)
class Task:
    """A task. ``tuned`` holds the best settings for 20 rounds, by accuracy and then log loss on the validation records."""

    records: Records
    training_records: int
    epsilon: float
    #: Creates the module for records of this width.
    module: Callable[[int], nn.Module]
    tuned: dict[str, Any]

    def split(self) -> tuple[Records, Records, Records]:
        """Returns the records for training, validation and the test. A short file keeps a fifth for each of the last two."""
        x, y = self.records
        held_out = min(HELD_OUT, len(y) // 5)
        order = torch.randperm(len(y), generator=torch.Generator().manual_seed(0))
        test, validation, training = order[:held_out], order[held_out : 2 * held_out], order[2 * held_out :][: self.training_records]
        return (x[training], y[training]), (x[validation], y[validation]), (x[test], y[test])


def cnn(_: int) -> nn.Module:
    return nn.Sequential(nn.Conv2d(1, 12, 5), nn.MaxPool2d(2), nn.Tanh(), nn.Conv2d(12, 24, 3), nn.Tanh(), nn.Flatten(), nn.Linear(216, 10))


def small_cnn(_: int) -> nn.Module:
    return nn.Sequential(nn.Conv2d(1, 8, 5), nn.MaxPool2d(2), nn.ReLU(), nn.Conv2d(8, 16, 3), nn.ReLU(), nn.Flatten(), nn.Linear(144, 8))


def perceptron(classes: int) -> Callable[[int], nn.Module]:
    return lambda width: nn.Sequential(nn.Linear(width, 32), nn.ReLU(), nn.Linear(32, classes))


def adam(rate: float, final_rate: float, momentum: float) -> dict[str, Any]:
    """Returns the settings of a job that reads all records in every round. A clip norm of 3 was best on every task."""
    training = {"optimiser": "adam", "learning_rate": rate, "final_learning_rate": final_rate, "momentum": momentum}
    return {"training": training, "privacy": {"clip_norm": 3.0, "sampling_rate": 1.0}}


def read_incomes(file: Path) -> Records:
    """Reads age, schooling and working hours as numbers, and five columns as categories. The class says whether the income is high."""
    table = pandas.read_csv(file)
    categories = table[["COW", "MAR", "RELP", "SEX"]].assign(OCCP=table["OCCP"] // 500).astype(str)
    numbers = (table[["AGEP", "SCHL", "WKHP"]] - [45, 18, 40]) / [15, 3, 12]
    inputs = numbers.join(pandas.get_dummies(categories)).to_numpy("float32")
    return torch.tensor(inputs), torch.tensor(table["PINCP"].to_numpy("int64"))


def read_tasks(pictures: Path, incomes: Path) -> dict[str, Task]:
    """The pictures of clothes are reduced to 14 x 14 pixels, to keep the runs short."""
    clothes, kinds = read_pictures(pictures, "train")
    pixels, digits = load_digits(return_X_y=True)
    torch.manual_seed(0)
    stripes, directions = TASKS["CNN"].records(11_000)
    stripes = (stripes + 1.5 * torch.randn_like(stripes))[:, :, :14, :14] / 2
    points, clusters = make_classification(14_000, 40, n_informative=12, n_redundant=12, n_classes=6, class_sep=1.5, random_state=0)
    return {
        "stripes": Task((stripes, directions), 5000, 3, small_cnn, adam(0.021, 0.021, 0.7)),
        "clusters": Task((torch.tensor(points / points.std(0)).float(), torch.tensor(clusters)), 8000, 2, perceptron(6), adam(0.064, 0.064, 0.5)),
        "incomes": Task(read_incomes(incomes), 10_000, 1, perceptron(2), adam(0.12, 0.04, 0.5)),
        "clothes": Task((functional.avg_pool2d(clothes / 255, 2), kinds), 10_000, 3, cnn, adam(0.035, 0.035, 0.7)),
        "digits": Task((torch.tensor(pixels / 16).float(), torch.tensor(digits)), 1079, 4, perceptron(10), adam(0.12, 0.04, 0.5)),
    }


def train(task: Task, settings: dict[str, Any], rounds: int, seed: int, validates: bool) -> dict[str, float]:
    """Trains at five agencies, and scores the last round's model."""
    (x, y), validation, test = task.split()
    inputs, classes = validation if validates else test
    torch.manual_seed(seed)
    options: dict[str, Any] = {"epsilon": task.epsilon, "delta": 1e-5, "rounds": rounds, "settings": settings, "seed": seed}
    with contextlib.redirect_stdout(sys.stderr):
        model: Any = tributary.fit(x, y, model=task.module(x.shape[1]), test=validation, progress=False, **options)
    with torch.no_grad():
        logits = model.module(inputs)
    return {"accuracy": 100 * float((logits.argmax(1) == classes).float().mean()), "log loss": float(functional.cross_entropy(logits, classes))}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pictures", type=Path)
    parser.add_argument("incomes", type=Path)
    parser.add_argument("--seeds", type=int, nargs="+", default=[1, 2, 3, 4, 5])
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--validate", action="store_true", help="score the validation records, to tune the settings")
    options = parser.parse_args()
    lines = ["| task | settings | accuracy, % | log loss |", "|---|---|---|---|"]
    for name, task in read_tasks(options.pictures, options.incomes).items():
        for kind, settings in (("defaults", {}), ("tuned", task.tuned)):
            runs = []
            for seed in options.seeds:
                runs.append(train(task, settings, options.rounds, seed, options.validate))
                print(json.dumps({"task": name, "settings": kind, "seed": seed, **runs[-1]}), flush=True)
            lines.append(f"| {name} | {kind} | " + " | ".join(summarise([run[figure] for run in runs]) for figure in runs[0]) + " |")
    print("\n".join(lines))


if __name__ == "__main__":
    main()
