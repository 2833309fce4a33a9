"""Reproduces two results of Tramèr and Boneh (2021) with five agencies: Fashion-MNIST at epsilon 3 and delta 1e-5.

    python benchmarks/training/published.py /usr/share/datasets/fashion-mnist

The folder is that of Debian's package dataset-fashion-mnist. Their CNN gets Tributary's defaults, and their linear model on
ScatterNet features gets their settings. The script scores the trained modules itself, and prints a line of JSON for each run
and then a table. Needs kymatio.

With ``--resnet``, it instead fine-tunes timm's pretrained ResNet-18 on few pictures, with and without the smaller steps for
pretrained layers.
"""

from __future__ import annotations

import argparse
import contextlib
import copy
import gzip
import json
import math
import statistics
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy
import tomllib
import torch
import tributary
from torch import Tensor, nn
from torch.nn import functional

AGENCIES, CLASSES = 5, 10
#: The 81 channels of 7 x 7 coefficients are normalised in 27 groups, within each picture.
FEATURES, GROUPS = 81 * 7 * 7, 27
#: No standardised value can exceed the square root of its group's size.
FEATURE_BOUND = math.ceil(math.sqrt(FEATURES / GROUPS))
#: Their settings for the linear model: 40 passes in batches of 8,192, at a constant rate.
LINEAR_SETTINGS = {
    "training": {"rounds": 293, "optimiser": "sgd", "learning_rate": 16.0, "final_learning_rate": 16.0, "momentum": 0.9},
    "privacy": {"clip_norm": 0.1, "sampling_rate": 8192 / 60000},
}
PASSES_ALONE = 10
RESNET = "timm/resnet18.a1_in1k"
#: The pictures for the ResNet: public ones that train its head beforehand, the agencies' own, and test pictures.
PUBLIC_PICTURES, PRIVATE_PICTURES, TEST_PICTURES = 4000, 500, 2000

Records = tuple[Tensor, Tensor]


class Intensities(nn.Module):  # type: ignore[misc]
    """Scales bytes to values from 0 to 1."""

    def forward(self, x: Tensor) -> Tensor:
        return x / 255


class Pretrained(nn.Module):  # type: ignore[misc]
    """The ResNet with a new head. Its last two stages, which hold 94 % of the weights, are frozen to keep rounds short."""

    def __init__(self) -> None:
        import timm

        super().__init__()
        self.body, self.head = timm.create_model(f"hf_hub:{RESNET}", pretrained=True, num_classes=0), nn.Linear(512, CLASSES)
        self.body.layer3.requires_grad_(False)
        self.body.layer4.requires_grad_(False)

    def features(self, x: Tensor) -> Tensor:
        return functional.layer_norm(self.body(((x / 255 - 0.45) / 0.225).repeat(1, 3, 1, 1)), [512])

    def forward(self, x: Tensor) -> Tensor:
        return self.head(self.features(x))


def read_pictures(folder: Path, part: str) -> Records:
    """Reads pictures of bytes, and their classes, from files in the format of MNIST."""
    pixels, classes = (
        torch.tensor(numpy.frombuffer(gzip.decompress((folder / f"{part}-{name}-ubyte.gz").read_bytes()), "uint8", offset=offset))
        for name, offset in (("images-idx3", 16), ("labels-idx1", 8))
    )
    return pixels.reshape(-1, 1, 28, 28), classes.long()


def scatter(pictures: Tensor, cache: Path | None) -> Tensor:
    """Returns ScatterNet features. Each depends on one picture alone, so an agency computes them at no cost in privacy."""
    # kymatio.torch also imports the transform for volumes, which needs an old SciPy.
    from kymatio.scattering2d.frontend.torch_frontend import ScatteringTorch2D

    if cache and cache.exists():
        return torch.from_numpy(numpy.load(cache))
    transform = ScatteringTorch2D(J=2, shape=(28, 28))
    features = torch.cat([functional.group_norm(transform(batch / 255)[:, 0], GROUPS).flatten(1) for batch in pictures.split(128)])
    if cache:
        cache.parent.mkdir(parents=True, exist_ok=True)
        numpy.save(cache, features.numpy())
    return features


def network(name: str) -> nn.Module:
    """Returns one of the paper's two models."""
    if name == "linear":
        return nn.Linear(FEATURES, CLASSES)
    return nn.Sequential(
        Intensities(), nn.Conv2d(1, 16, 8, stride=2, padding=2), nn.Tanh(), nn.MaxPool2d(2, stride=1),
        nn.Conv2d(16, 32, 4, stride=2), nn.Tanh(), nn.MaxPool2d(2, stride=1),
        nn.Flatten(), nn.Linear(512, 32), nn.Tanh(), nn.Linear(32, CLASSES),
    )


def score(module: Any, test: Records) -> dict[str, float]:
    """Scores the test records. Like the training records, they are dealt to the agencies in turn."""
    with torch.no_grad():
        logits, classes = torch.cat([module(batch) for batch in test[0].split(500)]), test[1]
    hits = 100.0 * (logits.argmax(1) == classes)
    return {
        "accuracy": float(hits.mean()),
        "log loss": float(functional.cross_entropy(logits, classes)),
        "lowest recall": min(float(hits[classes == each].mean()) for each in set(classes.tolist())),
        **{f"agency {agency + 1}": float(hits[agency::AGENCIES].mean()) for agency in range(AGENCIES)},
    }


def fit(module: nn.Module, training: Records, test: Records, **options: Any) -> Any:
    """Trains in a federation, to whose agencies the records are dealt in turn."""
    data, held_out = (
        {"x": x, "y": y, "site": [f"agency-{row % AGENCIES + 1}" for row in range(len(y))]} for x, y in (training, test)
    )
    with contextlib.redirect_stdout(sys.stderr):
        return tributary.fit(data, "y", model=module, site="site", test=held_out, epsilon=3, delta=1e-5, progress=False, **options)


def train_together(name: str, training: Records, test: Records, seed: int, rounds: int | None) -> dict[str, float]:
    """The bounds of the inputs are public, and the last round's model is scored."""
    torch.manual_seed(seed)
    bounds, settings = ((-FEATURE_BOUND, FEATURE_BOUND), LINEAR_SETTINGS) if name == "linear" else ((0, 255), {})
    model = fit(network(name), training, test, bounds={"x": bounds}, settings=settings, rounds=rounds, seed=seed)
    summary, job = model.run.summary, tomllib.loads(model.job.read_text(encoding="utf-8"))
    # The accounted multiplier counts only the noise of agencies that do not collude. All add theirs, and none drops out.
    added = summary["noise_multiplier"] * math.sqrt(AGENCIES / (AGENCIES - summary["colluders"]))
    schedule = {"rounds": job["training"]["rounds"], "sampling rate": summary["sampling_rate"]}
    return {**score(model.module, test), **schedule, "accounted noise": summary["noise_multiplier"], "added noise": added}


def train_alone(name: str, training: Records, test: Records, agency: int) -> dict[str, float]:
    """Trains on one agency's records in plain PyTorch, without privacy."""
    torch.manual_seed(agency)
    module, (x, y) = network(name), (part[agency::AGENCIES] for part in training)
    adam = torch.optim.Adam(module.parameters())
    for done in range(PASSES_ALONE):
        adam.param_groups[0]["lr"] = (0.001 if name == "linear" else 0.005) * (1 - done / PASSES_ALONE)
        for batch in torch.randperm(len(y)).split(128):
            adam.zero_grad()
            torch.autograd.backward(functional.cross_entropy(module(x[batch]), y[batch]))
            adam.step()
    return score(module, test)


def with_trained_head(module: Pretrained, public: Records) -> Pretrained:
    """Returns a copy whose head is a logistic regression on the features of public pictures."""
    module = copy.deepcopy(module)
    with torch.no_grad():
        features = torch.cat([module.features(batch) for batch in public[0].split(500)])
    optimiser = torch.optim.AdamW(module.head.parameters(), 0.01, weight_decay=0.1)
    for _ in range(300):
        optimiser.zero_grad()
        torch.autograd.backward(functional.cross_entropy(module.head(features), public[1]))
        optimiser.step()
    return module


def fine_tune(pictures: Records, test: Records, seed: int, rounds: int | None) -> Iterator[tuple[str, dict[str, float]]]:
    """Yields the scores of the ResNet before and after training, with one rate for all layers and with the default rates."""
    torch.manual_seed(seed)
    (x, y), new = pictures, Pretrained().eval()
    private, test = (x[:PRIVATE_PICTURES], y[:PRIVATE_PICTURES]), (test[0][:TEST_PICTURES], test[1][:TEST_PICTURES])
    trained = with_trained_head(new, (x[-PUBLIC_PICTURES:], y[-PUBLIC_PICTURES:]))
    yield "trained head, before", score(trained, test)
    # The default rate of a network of this size without pretrained layers.
    one_rate = {"training.learning_rate": 0.0068}
    cases = [
        ("trained head, one rate", trained, one_rate),
        ("trained head, defaults", trained, {}),
        ("new head, one rate", new, one_rate | {"training.pretrained_learning_rate": 0.0068}),
        ("new head, defaults", new, {}),
    ]
    for name, module, settings in cases:
        options = {"bounds": {"x": (0, 255)}, "settings": settings, "rounds": rounds, "seed": seed}
        # The simulation's own scoring is not needed, so it gets few pictures.
        model = fit(module, private, (test[0][:50], test[1][:50]), base=RESNET, origin="public", **options)
        training = tomllib.loads(model.job.read_text(encoding="utf-8"))["training"]
        rates = {"learning rate": training["learning_rate"], "rate of the body": training.get("pretrained_learning_rate", training["learning_rate"])}
        yield name, {**score(model.module, test), **rates}


def summarise(values: list[float]) -> str:
    """Returns the mean and the range."""
    spread = f" ({min(values):.4g} to {max(values):.4g})" if len(set(values)) > 1 else ""
    return f"{statistics.mean(values):.4g}{spread}" if values else ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--model", action="append", choices=["cnn", "linear"], help="default: both")
    parser.add_argument("--resnet", action="store_true", help="fine-tune a pretrained ResNet instead")
    parser.add_argument("--seeds", type=int, nargs="*", default=[1, 2, 3])
    parser.add_argument("--rounds", type=int, help="for a quick trial")
    parser.add_argument("--alone", action="store_true", help="also train at each agency alone, without privacy")
    parser.add_argument("--cache", type=Path, help="a folder that keeps the features of these pictures")
    options = parser.parse_args()
    pictures = {part: read_pictures(options.folder, part) for part in ("train", "t10k")}
    frequencies = pictures["train"][1].bincount(minlength=CLASSES).log()
    runs = {"class frequencies": [score(lambda batch: frequencies.expand(len(batch), -1), pictures["t10k"])]}
    for seed in options.seeds if options.resnet else ():
        for name, figures in fine_tune(pictures["train"], pictures["t10k"], seed, options.rounds):
            runs.setdefault(name, []).append(figures)
            print(json.dumps({"model": name, "seed": seed, **figures}), flush=True)
    for name in options.model or ([] if options.resnet else ["cnn", "linear"]):
        training, test = (
            (scatter(x, options.cache and options.cache / f"{part}.npy") if name == "linear" else x, y) for part, (x, y) in pictures.items()
        )
        for seed in options.seeds:
            runs.setdefault(name, []).append(train_together(name, training, test, seed, options.rounds))
            print(json.dumps({"model": name, "seed": seed, **runs[name][-1]}), flush=True)
        if options.alone:
            runs[f"{name}, alone"] = [train_alone(name, training, test, agency) for agency in range(AGENCIES)]
    print("| | " + " | ".join(runs) + " |\n" + "|---" * (len(runs) + 1) + "|")
    for figure in dict.fromkeys(figure for each in runs.values() for figure in each[0]):
        print(f"| {figure} | " + " | ".join(summarise([run[figure] for run in each if figure in run]) for each in runs.values()) + " |")


if __name__ == "__main__":
    main()
