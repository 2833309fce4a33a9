"""The result of ``synthesize``: a folder of synthetic tables."""

from __future__ import annotations

import html
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .._scenario import AnyPath
from ._tables import TEXT, frame
from .results import Result

if TYPE_CHECKING:
    import pandas

PURPOSE = "Synthetic tables are for preparing analyses, not for conclusions."


class Synthetic:
    """Synthetic tables in ``folder/AGENCY/TABLE.csv``. ``tributary.local(synthetic)`` opens them as a federation."""

    def __init__(
        self,
        data: Mapping[str, Any],
        folder: Path,
        table: str,
        columns: Callable[[], pandas.DataFrame],
    ) -> None:
        #: The command's JSON output.
        self.data = dict(data)
        #: The folder, with a folder for each agency.
        self.folder = folder
        #: The name of the table.
        self.table = table
        #: The privacy cost to each agency; ``None`` if no noisy sums were measured.
        self.epsilon: float | None = data.get("epsilon")
        #: The identifier for ``federation.job``, if the rows come from a job at real agencies.
        self.job: str | None = data.get("job")
        self._columns = columns

    def __fspath__(self) -> str:
        return str(self.folder)

    def __repr__(self) -> str:
        return f"Synthetic tables {self.table!r} of {len(self._files())} agencies in {self.folder}. {PURPOSE}"

    def _repr_html_(self) -> str:
        return f"<p>{html.escape(repr(self))}</p>"

    def to_frame(self) -> pandas.DataFrame:
        """All rows, indexed by agency and row. Columns are strings unless the catalogue types them as numbers or dates."""
        import pandas

        parts = {
            file.parent.name: pandas.read_csv(
                file,
                dtype=str,
                keep_default_na=False,
                na_values=[""],
                skip_blank_lines=False,
            )
            for file in self._files()
        }
        if not parts:
            raise FileNotFoundError(
                f"{self.folder} no longer has the table {self.table}"
            )
        rows = pandas.concat(parts)
        columns = self._columns()
        types = dict(zip(columns["column"].str.casefold(), columns["type"]))
        for name in rows.columns:
            if types.get(name.casefold()) == "number":
                rows[name] = pandas.to_numeric(rows[name])
            elif types.get(name.casefold()) == "date":
                rows[name] = pandas.to_datetime(rows[name])
        return rows

    def save(self, folder: AnyPath) -> Path:
        """Copies the tables into a new folder.

        If ``synthesize`` was called without ``out``, the tables in ``self.folder`` are removed when Python exits.
        """
        return Path(shutil.copytree(self.folder, Path(folder).expanduser()))

    def _files(self) -> list[Path]:
        return sorted(
            file
            for file in self.folder.glob("*/*.csv")
            if file.stem.casefold() == self.table.casefold()
        )


class Measurement(Result):
    """The noisy marginals of a ``synthesize`` job. Repeating ``synthesize`` draws rows at no new privacy cost."""

    def summary(self) -> pandas.DataFrame:
        """The number of bins in which each column was counted."""
        pairs = zip(self.data["columns"], self.data["bins"])
        rows = ({"column": column, "bins": bins} for column, bins in pairs)
        return frame(rows, {"column": TEXT, "bins": "int64"}).set_index("column")

    def _title(self) -> str:
        return f"Measurement of about {self.data['rows']:,} rows for synthetic tables"

    def _remarks(self) -> list[str]:
        return ["Repeat the synthesize call to get the tables: it spends no further privacy budget."]
