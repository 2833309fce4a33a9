"""The results folder of a run, as tables."""

from __future__ import annotations

import json
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Iterable, Optional, Union

from . import _scenario
from ._models.files import has_content
from .model import Model, load_model

if TYPE_CHECKING:
    import os

    import pandas

#: The files of a results folder that ``Run`` and ``Fitted`` read or name.
KEPT_FILES = (
    "summary.json",
    "privacy-statement.json",
    "rounds.jsonl",
    "model.safetensors",
    "report.html",
    f"{_scenario.GIVEN}/job.toml",
)
#: Larger files, such as language models, are not copied into memory.
MAX_KEPT_BYTES = 256 << 20


class Run:
    """The results folder of a run. Files are read on first access.

    A run that ``simulate`` or ``fit`` has returned keeps copies of these files, so it still has its own results after a
    later run has replaced them in the folder, and after pickling.

    This class does not verify the results; use ``tributary model verify --run FOLDER`` for that.
    """

    _copies: Optional[dict[str, bytes]] = None
    _restored: Optional[Path] = None

    def __init__(self, folder: Union[str, os.PathLike[str]]) -> None:
        self.folder = Path(folder)
        if not (self.folder / "summary.json").is_file():
            raise FileNotFoundError(
                f"{self.folder} is not a results folder: it has no summary.json, which `tributary run` and "
                "`tributary job finish` write"
            )

    def __repr__(self) -> str:
        return f"Run({str(self.folder)!r})"

    @cached_property
    def summary(self) -> dict[str, Any]:
        """The run's metrics, from ``summary.json``."""
        return self._json("summary.json")

    @cached_property
    def statement(self) -> dict[str, Any]:
        """The privacy statement, with all inputs that are needed to recompute it."""
        return self._json("privacy-statement.json")

    @cached_property
    def model(self) -> Model:
        """The released model."""
        return load_model(self._path("model.safetensors"))

    @cached_property
    def rounds(self) -> pandas.DataFrame:
        """A data frame with one row for each certified round.

        ``round`` counts from 0, including the statistics round; ``survivors`` and ``dropped`` are lists of agencies;
        ``epsilon`` is the cumulative privacy cost. Columns that begin with ``test_`` are the model's metrics on the
        test table, in the rounds after which the model was evaluated.
        """
        columns = ["round", "operation", "attempt", "survivors", "dropped", "bytes_up", "millis"]
        spent = self.summary["epsilon_by_round"]
        # The curve says after how many rounds it was measured.
        curve = {point["round"]: point for point in self.summary["learning_curve"]}
        lines = []
        for done, entry in enumerate(self._record("round"), start=1):
            line = {name: entry.get(name) for name in columns}
            line["epsilon"] = spent[done - 1] if spent else None
            quality = curve.get(done, {})
            line.update({name: value for name, value in quality.items() if name != "round"})
            lines.append(line)
        return _table(lines).rename(columns=self._figure)

    @cached_property
    def curve(self) -> pandas.DataFrame:
        """The learning curve, with one row for each evaluation on the test table.

        ``round`` is the number of rounds completed, and ``epsilon`` is their cumulative privacy cost.
        """
        spent = [0.0, *self.summary["epsilon_by_round"]]
        points = self.summary["learning_curve"]
        lines = ({**point, "epsilon": spent[point["round"]] if len(spent) > 1 else None} for point in points)
        return _table(lines).rename(columns=self._figure)

    @cached_property
    def evaluations(self) -> pandas.DataFrame:
        """One row for each round that evaluated the model on the agencies' held-out records; empty if none did.

        Each metric has its 95 % interval in the columns that end in ``_low`` and ``_high``. Where the label is a number
        or a count, ``explained`` is R squared or the explained deviance, and ``absolute`` the mean absolute error in
        standard deviations of the label.
        """
        lines = []
        for point in self.summary.get("evaluations", []):
            line = {"round": point["round"], "trained": point["trained"]}
            measured = point["measured"] or {}
            if "misses" in measured:
                measured = {"records": measured["records"], **measured["misses"]}
            for name, figure in measured.items():
                if isinstance(figure, dict):
                    line.update({name: figure["value"], f"{name}_low": figure["low"], f"{name}_high": figure["high"]})
                else:
                    line[name] = figure
            lines.append(line)
        return _table(lines).rename(columns=self._figure)

    @property
    def row_account(self) -> Optional[dict[str, Any]]:
        """The rows that were ``read`` and ``used``, and those ``left_out`` or ``changed``, by reason and column."""
        account: Optional[dict[str, Any]] = self.summary.get("row_account")
        return account

    @cached_property
    def sites(self) -> pandas.DataFrame:
        """One row for each agency with test rows of its own, scored under the ``shared`` model and under its own (``alone``).

        ``predicted`` and ``observed`` are the means of ``outcome``. The frame is empty if the rows were split at random.
        A tuned language model also has ``base_perplexity`` and ``shared_perplexity``. With baselines, ``gain`` has
        the 95 % interval ``gain_low`` to ``gain_high``, and the ``verdict`` is ``better``, ``worse`` or ``undecided``.
        """
        lines = []
        for site in self.summary.get("sites", {}).get("agencies", []):
            mean = site["mean"] or {"overall": {}}
            means = {name: mean["overall"].get(name) for name in ("predicted", "observed")}
            scores = {name: value for name, value in site.items() if name not in ("mean", "gain_on_base")}
            lines.append({**scores, "outcome": mean.get("outcome"), **means, **self._gain_at(site["agency"])})
        return _table(lines)

    @cached_property
    def agency_scores(self) -> pandas.DataFrame:
        """One row for each agency, with its loss and metrics on its own test rows, and with the scores of a strategy's ``evaluate``.

        These scores have no noise, so epsilon does not cover them.
        """
        return _table({"agency": agency, **scores} for agency, scores in self.summary.get("agency_scores", {}).items())

    @cached_property
    def gains(self) -> pandas.DataFrame:
        """A classifier's ``accuracy`` and ``macro_f1`` at each agency, with the agency's number of training ``records``.

        Here and in ``classes`` and ``automation``, the columns that end in ``_alone`` are those of the agencies' own
        models. The three frames are empty for other models. The columns on the gain are as in ``sites``.
        """
        lines = []
        for site in self.summary.get("classification", {}).get("agencies", []):
            sizes = {name: site[name] for name in ("agency", "records", "test_records")}
            alone = {f"{name}_alone": score for name, score in (site["alone"] or {}).items()}
            lines.append({**sizes, **site["shared"], **alone, **self._gain_at(site["agency"])})
        return _table(lines)

    @cached_property
    def targets(self) -> pandas.DataFrame:
        """One row for each of several targets or tasks: its ``labels``, ``test_labels``, ``loss``, and ``auc`` or ``accuracy``."""
        return _table(self.summary.get("targets", []))

    @cached_property
    def classes(self) -> pandas.DataFrame:
        """A classifier's ``recall`` and ``precision`` for each ``class``."""
        return self._class_scores("classes", ("recall", "precision"))

    @cached_property
    def automation(self) -> pandas.DataFrame:
        """The ``share`` of test records whose prediction reaches each ``confidence``, and the ``accuracy`` on them.

        A record without a text counts as not reaching it.
        """
        return self._class_scores("automation", ("share", "accuracy"))

    def _gain_at(self, agency: str) -> dict[str, Any]:
        gain = self.summary.get("gains", {}).get(agency)
        if gain is None:
            return {}
        low, high = gain["interval"] or (None, None)
        return {"gain": gain["value"], "gain_low": low, "gain_high": high, "verdict": gain["verdict"]}

    def _class_scores(self, part: str, compared: Iterable[str]) -> pandas.DataFrame:
        scores = self.summary.get("classification", {})
        frame = _table(scores.get("shared", {}).get(part, []))
        if scores.get("alone"):
            for name in compared:
                frame[f"{name}_alone"] = [line[name] for line in scores["alone"][part]]
        return frame

    @cached_property
    def privacy(self) -> pandas.DataFrame:
        """Epsilon against each adversary, weakest adversary first; empty without differential privacy."""
        delta = self.summary["delta"]
        return _table({**line, "delta": delta} for line in self.summary["epsilon_against"])

    def _figure(self, name: str) -> str:
        """A column's name: files call every loss ``log_loss``, also the squared error of a regression."""
        amounts = self.summary.get("amounts")
        if amounts:
            return name.replace("log_loss", "deviance" if amounts["counts"] else "squared_error")
        if "own_loss" in self.summary:
            return name.replace("log_loss", "loss")
        return name.replace("log_loss", "squared_error") if "squared_error" in self.summary else name

    def _keep_copies(self) -> None:
        paths = {name: self.folder / name for name in KEPT_FILES}
        small = (name for name, path in paths.items() if path.is_file() and path.stat().st_size <= MAX_KEPT_BYTES)
        self._copies = {name: paths[name].read_bytes() for name in small}

    def _path(self, name: str) -> Path:
        """A file of this run: in the results folder, or in a temporary one if that no longer holds this run."""
        if not self._copies or "summary.json" not in self._copies:
            return self.folder / name
        for folder in (self.folder, self._restored):
            if folder and has_content(folder / "summary.json", self._copies["summary.json"]):
                return folder / name
        if name not in self._copies:
            raise FileNotFoundError(f"{self.folder} no longer holds this run, and no copy of {name} was kept")
        self._restored = _scenario.temporary_folder()
        for kept, content in self._copies.items():
            (self._restored / kept).parent.mkdir(exist_ok=True)
            (self._restored / kept).write_bytes(content)
        return self._restored / name

    def _json(self, name: str) -> dict[str, Any]:
        content: dict[str, Any] = json.loads(self._path(name).read_text(encoding="utf-8"))
        return content

    def _record(self, kind: str) -> list[dict[str, Any]]:
        """What the entries of a kind say in the signed record."""
        lines = self._path("rounds.jsonl").read_text(encoding="utf-8").splitlines()
        return [entry["body"] for entry in map(json.loads, lines) if entry["kind"] == kind]


def _table(lines: Iterable[dict[str, Any]]) -> pandas.DataFrame:
    check_pandas()
    import pandas

    return pandas.DataFrame(list(lines))


def check_pandas() -> None:
    """Says how to install pandas where it is missing."""
    try:
        import pandas  # noqa: F401
    except ImportError as missing:
        raise ImportError('tables need pandas: pip install "tributary-federated[notebook]"') from missing
