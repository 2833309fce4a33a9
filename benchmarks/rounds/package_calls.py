"""The work that needs a release's Python package, which `ratios.py` selects through PYTHONPATH. It prints one JSON object.

    python package_calls.py fit TABLE
    python package_calls.py pictures TABLE RECORDS
    python package_calls.py windows TABLE PERSONS
"""

from __future__ import annotations

import contextlib
import json
import resource
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy
import tributary

if TYPE_CHECKING:
    from torch import nn

# A record is a window of a person's series: its past values, and the next ones.
PAST, FUTURE = 24, 4
MIN_WINDOWS, MAX_WINDOWS = 4, 12


def fit(table: Path) -> dict[str, object]:
    """Returns the processor time of a default `fit`, and the AUC of each comparison model."""

    def read_seconds() -> float:
        usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
        return sum(usage.ru_utime + usage.ru_stime for usage in usages)

    before = read_seconds()
    summary = tributary.fit(table, "y", seed=1, progress=False).run.summary
    return {"seconds": read_seconds() - before, "aucs": {"pooled": summary["pooled_test_auc"], **summary["silo_test_auc"]}}


def export_pictures(table: Path, records: int) -> dict[str, object]:
    """Writes a table of pictures for a CNN with two convolutions."""
    from torch import nn

    generator = numpy.random.default_rng(1)
    arrays = {"picture": generator.uniform(-1, 1, (records, 1, 28, 28)), "scores": generator.uniform(-1, 1, (records, 10))}
    module = nn.Sequential(
        *(nn.Conv2d(1, 16, 5), nn.ReLU(), nn.MaxPool2d(2)),
        *(nn.Conv2d(16, 48, 5), nn.ReLU(), nn.MaxPool2d(2)),
        *(nn.Flatten(), nn.Linear(48 * 4 * 4, 10)),
    )
    return export(table, module, arrays, None)


def export_windows(table: Path, persons: int) -> dict[str, object]:
    """Writes a table of windows for a perceptron that forecasts."""
    from torch import nn

    generator = numpy.random.default_rng(1)
    person = numpy.repeat(numpy.arange(persons), generator.integers(MIN_WINDOWS, MAX_WINDOWS + 1, persons))
    windows = numpy.sin(generator.uniform(0, 6, (len(person), 1)) + numpy.arange(PAST + FUTURE) / 2)
    module = nn.Sequential(nn.Linear(PAST, 64), nn.ReLU(), nn.Linear(64, 64), nn.ReLU(), nn.Linear(64, FUTURE))
    return export(table, module, {"past": windows[:, :PAST], "future": windows[:, PAST:]}, person)


def export(table: Path, module: nn.Module, arrays: dict[str, Any], person: Any) -> dict[str, object]:
    """Writes an input and a target column. Returns their length, their lines in a card, and a job's model and data."""
    arrays = {name: values.astype("float32") for name, values in arrays.items()}
    numpy.savez(table, **arrays, **({} if person is None else {"person": person}))
    target = list(arrays)[-1]
    network = tributary.export(module, {name: values[0] for name, values in arrays.items()}, target=target, loss_bounds=(0, 4))
    bounds = {name: f"shape = {list(values.shape[1:])}, min = -1, max = 1" for name, values in arrays.items()}
    columns = "".join(f"{name}.array = {{ {text} }}\n" for name, text in bounds.items())
    features = ", ".join(f'{{ kind = "array", column = "{name}", {text} }}' for name, text in bounds.items())
    data = f"\n[data]\nfeatures = [{features}]\n"
    if person is not None:
        data += f'person_column = "person"\nmax_records_per_person = {MAX_WINDOWS}\n'
    return {"rows": len(arrays[target]), "columns": f"[columns]\n{columns}", "sections": network.to_toml() + data}


def main() -> None:
    work, table, *counts = sys.argv[1:]
    calls: dict[str, Callable[..., dict[str, object]]] = {"fit": fit, "pictures": export_pictures, "windows": export_windows}
    with contextlib.redirect_stdout(sys.stderr):
        result = calls[work](Path(table), *map(int, counts))
    print(json.dumps(result))


if __name__ == "__main__":
    main()
