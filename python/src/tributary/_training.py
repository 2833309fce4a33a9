"""The steps that ``fit`` and the estimators share: drafting a job from a table, and turning arguments into settings."""

from __future__ import annotations

import json
import numbers
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from ._frames import cell_text
from ._program import call
from ._progress import Display

CLASS_WEIGHTS = "data.label.class_weights"
#: The estimators' warning for a simulated model that is trained with differential privacy.
SIMULATED_NOISE = (
    "This is a simulation: its noise is derived from a seed and protects nobody. The model shows the accuracy to "
    "expect at this epsilon, and is as sensitive as the table."
)


class _Silent(Display):
    """Discards the messages of ``tributary new``, because that command also writes them to ``decisions.json``."""

    def say(self, line: str) -> None:
        pass


def draft(table: Path, folder: Path, epsilon: float | None, options: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Lets ``tributary new`` write ``job.toml`` and ``scenario.toml`` into a folder, and returns its decisions."""
    fixed = {"epsilon": "none" if epsilon is None else epsilon, "replace": True, "progress": None}
    call("new", table, folder, {**options, **fixed}, _Silent())
    decisions: list[dict[str, Any]] = json.loads((folder / "decisions.json").read_text(encoding="utf-8"))
    return decisions


def describe_quality(summary: Mapping[str, Any]) -> str:
    """The line that gives a run's main test metric beside that of the pooled baseline, if there is one."""
    amounts = summary.get("amounts")
    if amounts:
        name = "explained deviance" if amounts["counts"] else "R squared"
        federated, pooled = amounts["explained"]["federated"], amounts["explained"].get("pooled")
    else:
        key, name = ("test_auc", "AUC") if "test_auc" in summary else ("test_accuracy", "accuracy")
        name = "concordance" if summary.get("times_to_event") else name
        federated, pooled = summary.get(key), summary.get(f"pooled_{key}")
    if federated is None:
        return f"Test loss: {summary['test_log_loss']} federated."
    baseline = "" if pooled is None else f", {pooled:.3f} on the pooled rows without privacy"
    return f"Test {name}: {federated:.3f} federated{baseline}."


def print_outcome(summary: Mapping[str, Any]) -> None:
    """Prints a simulated model's quality, and its privacy."""
    Display().say(describe_quality(summary))
    print_privacy(summary)


def print_privacy(summary: Mapping[str, Any]) -> None:
    """Prints the one line about the privacy of a simulated model."""
    epsilon = summary.get("epsilon")
    if epsilon is None:
        Display().say("Privacy: none, so the model is as sensitive as the table.")
    else:
        exception = ", except for the bounds and values read from the table" if summary.get("not_covered") else ""
        model = summary.get("model_privacy")
        privacy = f"{model['all_stages']} (all stages)" if model else f"epsilon {epsilon:.2f} at real agencies"
        Display().say(f"Privacy: {privacy}{exception}. A simulation protects nobody.")


def seed_settings(seed: Any) -> dict[str, int]:
    """The settings for a seed, or for a numpy generator that draws one. ``None`` keeps the default seed."""
    if seed is None:
        return {}
    draw = getattr(seed, "integers", None) or getattr(seed, "randint", None)
    number: Any = draw(0, 2**31 - 1) if draw else seed
    if not isinstance(number, numbers.Integral) or not 0 <= int(number) < 2**63:
        raise ValueError(f"a seed must be a non-negative integer or a NumPy random generator, not {seed!r}")
    return {"seed": int(number), "training.seed": int(number)}


def balanced_weights(labels: Iterable[Any]) -> dict[str, float]:
    """Class weights that are inversely proportional to how often each label occurs."""
    counts = Counter(text for text in (cell_text(label).strip() for label in labels) if text)
    return {text: sum(counts.values()) / (len(counts) * count) for text, count in counts.items()}
