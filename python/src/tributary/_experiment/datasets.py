"""PyTorch datasets whose records a simulation reads anew, so that random transforms differ in every step."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any

from .._arrays import name_cells

if TYPE_CHECKING:
    from numpy.typing import NDArray
    from torch.utils.data import Dataset

#: The number that the programs give the first row of a Parquet table.
FIRST_ROW = 1


class Datasets:
    """The partitions of a training table, in its order."""

    def __init__(self, parts: Sequence[Any]) -> None:
        from torch.utils.data import ConcatDataset, TensorDataset

        self._whole = parts[0] if len(parts) == 1 else ConcatDataset(parts)
        #: The columns of plain tensors, which can be read a batch at a time.
        self._tensors = [part.tensors for part in parts] if all(type(part) is TensorDataset for part in parts) else []

    @classmethod
    def find(cls, parts: Sequence[Any]) -> Datasets | None:
        """Returns ``None`` unless every part is a dataset whose records have indices and may change."""
        return cls(parts) if all(map(_may_change, parts)) else None

    def read(self, rows: Sequence[int], names: Iterable[str]) -> dict[str, NDArray[Any]]:
        """Returns these rows' columns as arrays of 32-bit floats, in which a missing value is NaN."""
        import numpy

        if self._tensors:
            chosen = numpy.array(rows, "int64") - FIRST_ROW
            return {name: self._columns[name][chosen] for name in names}
        cells: dict[str, list[Any]] = {name: [] for name in names}
        for row in rows:
            record = name_cells(self._whole[row - FIRST_ROW], None)
            for name, column in cells.items():
                cell = record[name]
                # The copy matters, because a dataset may reuse its arrays for the next record.
                column.append(numpy.array(cell.detach().cpu().float().numpy() if hasattr(cell, "detach") else cell, "float32"))
        return {name: numpy.array(column, "float32") for name, column in cells.items()}

    @cached_property
    def _columns(self) -> dict[str, NDArray[Any]]:
        import torch

        return name_cells([torch.cat(parts).detach().cpu().float().numpy() for parts in zip(*self._tensors)], None)

    def select(self, rows: Iterable[int]) -> Dataset[Any]:
        """Returns these rows as a dataset."""
        from torch.utils.data import Subset

        return Subset(self._whole, [row - FIRST_ROW for row in rows])


def _may_change(data: Any) -> bool:
    library = sys.modules.get("torch.utils.data")
    if library and isinstance(data, library.Dataset):
        return not isinstance(data, library.IterableDataset)
    # A dataset of Hugging Face has this format after `set_transform`.
    return hasattr(data, "set_transform") and data.format["type"] == "custom"
