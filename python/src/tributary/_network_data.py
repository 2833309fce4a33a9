"""The records that ``fit`` is given for a custom network, as a file and the description of its columns."""

from __future__ import annotations

import json
import math
import tempfile
from collections.abc import Mapping, MutableMapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from ._arrays import ArrayColumn, lacks_card, write_covering
from ._cards import card_path, find_card
from ._networks import columns_of_cards
from ._program import call
from ._progress import Display, without_progress
from ._scenario import table_file


def is_bare_array(data: Any) -> bool:
    """Whether the data are one array or tensor, without names of columns."""
    return hasattr(data, "ndim") and not hasattr(data, "columns")


def name_roles(data: Any, roles: MutableMapping[str, Any]) -> Any:
    """Returns the data with a column for each role whose values were given, and puts the columns' names into ``roles``.

    A single array is the column ``x``, and its target ``y``.
    """
    data = {"x": data} if is_bare_array(data) else data
    for role, values in roles.items():
        is_list_of_names = role == "target" and isinstance(values, (list, tuple)) and all(isinstance(name, str) for name in values)
        if values is None or isinstance(values, str) or is_list_of_names:
            continue
        name = "y" if role == "target" else role
        if not hasattr(data, "keys") or name in data:
            raise TypeError(f"with these data, {role} must be the name of a column")
        data, roles[role] = {**data, name: values}, name
    return data


def as_file(
    data: Any,
    path: Path,
    bounds: Any,
    formats: Mapping[str, Any],
    fill_values: Mapping[str, Any] | None = None,
    others: Mapping[str, ArrayColumn] | None = None,
) -> tuple[Path, dict[str, ArrayColumn]]:
    """Returns the records' file, which is ``path`` for records in memory, and its columns of numbers or arrays.

    ``fill_values`` apply to records without a card, whose bounds also cover the columns in ``others``.
    """
    # A NumPy file without a card states no bounds, which the conversion finds.
    if lacks_card(data):
        # An earlier call may have left the card of another table in this folder.
        card_path(path).unlink(missing_ok=True)
        return path, write_covering(data, path, None, bounds or {}, fill_values, others or {})
    file = table_file(data, path, formats.get("encoding")).absolute()
    if not file.exists():
        raise FileNotFoundError(f"there is no file {file}")
    if bounds:
        raise TypeError(f"bounds describes records in memory: state those of this file in {find_card(file) or card_path(file)}")
    if file.is_dir() and any(each.suffix.lower() in (".png", ".jpg", ".jpeg") for each in file.rglob("*")):
        return file, _describe_pictures(file, formats)
    # The catalogue reads folders of agencies, so the file and its card become those of one agency.
    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        agency = Path(folder, "table")
        agency.mkdir()
        for source in filter(None, [file, find_card(file)]):
            (agency / source.name).symlink_to(source)
        name = card_path(file).name.removesuffix(".card.toml")
        options = {**formats, "data": folder, "for_job": True, "json": True, "progress": None}
        tables = json.loads(call("catalogue tables", Path(name), None, options, without_progress(notes=False)).text)
    cards = [table["columns"] for table in tables]
    columns = columns_of_cards(cards, ())
    if file.suffix.lower() in (".parquet", ".pq"):
        vectors = [name for card in cards for name in card if "vector" in card[name]]
        columns.update({name: _with_bounds(columns[name], file, name) for name in vectors})
    return file, columns


def _describe_pictures(folder: Path, formats: Mapping[str, Any]) -> dict[str, ArrayColumn]:
    """The columns of a folder of pictures. Their shape is shown before the module can fail on it."""
    output = call("new", folder, None, {**formats, "describe": True, "progress": None}, without_progress(notes=False))
    columns = columns_of_cards([json.loads(output.text)], ())
    if "picture" in columns:
        Display().say(f'The pictures in {folder.name} have the shape {[*columns["picture"].shape]}; picture="224x224x3" sets a size.')
    return columns


def _with_bounds(column: ArrayColumn, file: Path, name: str) -> ArrayColumn:
    """Reads the bounds of a Parquet file's column of lists, which its card lacks. The job takes them from the file, too."""
    import numpy
    import pyarrow.parquet

    low, high = math.inf, -math.inf
    with pyarrow.parquet.ParquetFile(file) as table:
        if name not in table.schema_arrow.names:
            return column
        for batch in table.iter_batches(1024, columns=[name]):
            lists = getattr(batch[0], "storage", batch[0])
            if not hasattr(lists, "flatten"):
                return column
            values = lists.flatten().to_numpy(zero_copy_only=False).astype(float)
            values = values[numpy.isfinite(values)]
            low, high = float(values.min(initial=low)), float(values.max(initial=high))
    return replace(column, min=low, max=high)
