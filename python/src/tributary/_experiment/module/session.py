"""Answers the calls of one trainer."""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy

from ..layout import Layout, count_values, join_arrays, take_arrays
from ..seeding import derive_seed, seeded
from .batches import BatchReader, warn_of_single_read
from .local import LocalModule
from .scoring import score
from .training import Descent, Training

if TYPE_CHECKING:
    from numpy.typing import NDArray


class ModuleSession:
    """Each answer depends only on its call, so the order in which the simulation's threads call does not matter."""

    def __init__(self, description: Mapping[str, Any], modules: Sequence[LocalModule]) -> None:
        self._layout, self._metrics = Layout(description, modules), description["metrics"]
        if self._layout.module is None:
            raise ValueError("the job starts from other weights than the module has: leave out the settings that change model.tensor_file")
        self._local = self._layout.module

    def answer(self, call: Mapping[str, Any], values: NDArray[Any]) -> tuple[dict[str, Any], NDArray[Any]]:
        """Returns the answer's header and numbers."""
        layout, local = self._layout, self._local
        # A call without a seed is identified by its model and its records.
        seed = derive_seed("module", call["seed"] if "seed" in call else zlib.crc32(values.data))
        model, values = layout.read_model(values, layout.tensors)
        records, values = layout.read_records(values, call["records"])
        reader = BatchReader(local, records)
        if call["method"] == "score":
            with seeded(derive_seed("score")), local.holding(model, is_training=False):
                scores = score(local, reader, records.count, self._metrics, _split(values.view("uint32"), call["part_sizes"]))
            return {"skipped": scores.failed}, numpy.array(scores.values, "float32")
        if local.datasets and records.rows is None:
            warn_of_single_read()
        training, size = Training(local, model, reader), count_values(layout.tensors)
        with seeded(seed):
            if call["method"] == "gradient":
                gradient = training.differentiate(records.count)
                if gradient is None:
                    return {"skipped": records.count}, numpy.zeros(size, "float32")
                return {"skipped": training.skipped}, join_arrays(gradient.values())
            trained = training.descend(self._read_descent(call, values))
        return {"skipped": training.skipped}, numpy.full(size, numpy.nan, "float32") if trained is None else layout.write_model(trained)

    def _read_descent(self, call: Mapping[str, Any], values: NDArray[Any]) -> Descent:
        sizes, values = values[: call["steps"]].view("uint32").tolist(), values[call["steps"] :]
        positions, shift = values[: sum(sizes)].view("uint32"), values[sum(sizes) :]
        shifts = take_arrays(shift, self._layout.tensors)[0] if len(shift) else {}
        return Descent(_split(positions, sizes), call["is_adam"], call["learning_rate"], call["momentum"], call["proximal"], shifts)


def _split(positions: NDArray[Any], sizes: Sequence[int]) -> list[NDArray[Any]]:
    return numpy.split(positions.astype("int64"), numpy.cumsum(sizes))[:-1] if sizes else []
