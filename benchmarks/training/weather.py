"""Compares the guide's head on a pre-trained encoder with other models of rain, on the folder of ``tributary demo weather``."""

from __future__ import annotations

import argparse
import contextlib
import io
import statistics
import warnings
from pathlib import Path
from typing import Any

import numpy
import torch
import tributary
from torch import nn

GUIDE = Path(__file__).resolve().parents[2] / "docs/train/network.md"
AIRPORTS = ("ewr", "jfk", "lga")
BOUNDS = {"hours": (-5, 5), "rain": (0, 1)}


def main() -> None:
    """Prints a table of each model's log loss and AUC on the held-out weeks."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--rounds", type=int, help="default: Tributary's")
    options = parser.parse_args()
    warnings.simplefilter("ignore")
    sites = [dict(numpy.load(options.folder / name / "periods.npz")) for name in AIRPORTS]
    test = dict(numpy.load(options.folder / "test.npz"))
    scores: dict[str, list[tuple[float, float]]] = {}
    for seed in range(1, options.seeds + 1):
        with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
            for name, logits in predict(sites, test, seed, options.rounds).items():
                scores.setdefault(name, []).append(score(logits, test["rain"]))
    print("| model | log loss | AUC |\n|---|---|---|")
    for name, runs in scores.items():
        cells = (f"{statistics.mean(each):.3f} ({min(each):.3f} to {max(each):.3f})" for each in zip(*runs))
        print(f"| {name} | {' | '.join(cells)} |")


def predict(sites: list[dict[str, Any]], test: dict[str, Any], seed: int, rounds: int | None) -> dict[str, Any]:
    """Returns each model's logits for the test records. The seed also chooses the airport that trains alone."""
    guide: dict[str, Any] = {}
    script = next(block for block in GUIDE.read_text(encoding="utf-8").split("```python\n") if "def masked_error" in block)
    exec(script.split("federation =")[0], guide)  # noqa: S102
    pooled = {name: numpy.concatenate([site[name] for site in sites]) for name in BOUNDS}
    pooled["airport"] = numpy.repeat(AIRPORTS, [len(site["rain"]) for site in sites])
    common: dict[str, Any] = {"bounds": BOUNDS, "test": test, "seed": seed, "rounds": rounds, "progress": False}

    def head(encoder: nn.Module, data: Any, epsilon: float | None, site: str | None = None) -> Any:
        module = nn.Sequential(encoder, nn.Linear(32, 1), nn.Flatten(0))
        model = tributary.fit(data, "rain", model=module, loss=nn.BCEWithLogitsLoss(), site=site, epsilon=epsilon, **common)
        return model.predict(test["hours"])

    autoencoder, alone, rate = guide["MaskedAutoencoder"], sites[seed % len(sites)], pooled["rain"].mean()
    pretrained: Any = tributary.fit(pooled, model=autoencoder(), loss=guide["masked_error"], site="airport", epsilon=2, **common).module
    return {
        "constant": numpy.full(len(test["rain"]), numpy.log(rate / (1 - rate))),
        "fine-tuned encoder and head, epsilon 2 + 2": head(pretrained.encoder, pooled, 2, "airport"),
        "head on the frozen encoder, epsilon 2 + 2": head(pretrained.encoder.requires_grad_(False), pooled, 2, "airport"),
        "from scratch, epsilon 4": head(autoencoder().encoder, pooled, 4, "airport"),
        "one airport's head on the frozen encoder, without noise": head(pretrained.encoder, alone, None),
        "one airport from scratch, without noise": head(autoencoder().encoder, alone, None),
    }


def score(logits: Any, rain: Any) -> tuple[float, float]:
    """Returns the log loss and the AUC."""
    loss = nn.functional.binary_cross_entropy_with_logits(torch.tensor(logits).float(), torch.tensor(rain))
    return float(loss), float((1 + numpy.sign(logits[rain == 1, None] - logits[rain == 0]).mean()) / 2)


if __name__ == "__main__":
    main()
