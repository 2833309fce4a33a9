"""Tunes the trusted curator of ``narratives.py``, and attributes its lead over a job to causes."""

from __future__ import annotations

import json
import math
from typing import Any, NamedTuple

import plain_peft
import tomllib
from joining import remember

from narrative_study import curator
from narrative_study.models import AGENCIES, Consortium

#: A setting counts as better if it lowers the validation loss by this many nats.
LEAST_GAIN = 0.003


class Trial(NamedTuple):
    """How a curator differs from one with the job's settings, all texts and the whole budget. Each field is a factor."""

    rate: float = 1.0
    passes: float = 1.0
    texts: float = 1.0
    noise: float = 1.0


def train(consortium: Consortium) -> None:
    """Scores the curator whose settings are best on the validation texts."""
    remember(consortium.folder, "curator", lambda: _run(consortium, search(consortium))["test"])


def search(consortium: Consortium) -> Trial:
    """Raises or else lowers the rate while the validation loss falls, and then tries twice the passes."""

    def is_better(tried: Trial, best: Trial) -> bool:
        return bool(_run(consortium, tried)["validation"] < _run(consortium, best)["validation"] - LEAST_GAIN)

    best = Trial()
    for factor in (1.5, 1 / 1.5):
        while is_better(tried := best._replace(rate=best.rate * factor), best):
            best = tried
        if best != Trial():
            break
    return tried if is_better(tried := best._replace(passes=2.0), best) else best


def add_causes(consortium: Consortium) -> dict[str, Any]:
    """Returns the test scores of the curator as it takes on the job's disadvantages, one after another."""
    tuned, job, settings = search(consortium), _read_job(consortium), _read_settings(consortium)
    summary = json.loads((consortium.folder / "shared" / "summary.json").read_bytes())
    texts = 1 - job["evaluation"]["holdout"]
    other_rounds = summary["noise_multiplier"] / curator.calibrate(settings.rounds, settings.sampling_rate)
    colluders = math.sqrt(AGENCIES / (AGENCIES - summary["colluders"]))
    trials = {
        "the tuned curator": tuned,
        "the job's passes": tuned._replace(passes=1.0),
        "the job's learning rate": Trial(),
        f"{1 - texts:.0%} of the texts held out": Trial(texts=texts),
        f"{other_rounds - 1:.0%} more noise for other releases and spare attempts": Trial(texts=texts, noise=other_rounds),
        f"{colluders - 1:.0%} more noise against a colluding agency": Trial(texts=texts, noise=other_rounds * colluders),
    }
    return {cause: _run(consortium, trial)["test"] for cause, trial in trials.items()}


def _run(consortium: Consortium, trial: Trial) -> Any:
    """Returns a curator's validation loss and test scores."""
    usual, records = _read_settings(consortium), consortium.records("train")
    settings = usual._replace(rate=float(f"{usual.rate * trial.rate:.2g}"), sampling_rate=min(1.0, usual.sampling_rate * trial.passes))

    def measure() -> dict[str, Any]:
        model = curator.train(consortium.base, records[: round(trial.texts * len(records))], settings, trial.noise)
        return {"validation": plain_peft.measure_loss(model, consortium.records("validation")), "test": consortium.score_texts(model)}

    return remember(consortium.folder, "-".join(["curator", *(f"{value:.3g}" for value in (*settings, trial.noise, trial.texts))]), measure)


def _read_job(consortium: Consortium) -> dict[str, Any]:
    return tomllib.loads((consortium.folder / "job.toml").read_text(encoding="utf-8"))


def _read_settings(consortium: Consortium) -> curator.Settings:
    job = _read_job(consortium)
    lora, training, privacy = job["model"]["lora"], job["training"], job["privacy"]
    schedule = training["learning_rate"], training["rounds"], privacy["sampling_rate"]
    return curator.Settings(lora["rank"], lora["alpha"], *schedule, training["momentum"], privacy["clip_norm"])
