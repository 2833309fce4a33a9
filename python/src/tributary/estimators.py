"""Estimators for scikit-learn that train in a simulated federation."""

from __future__ import annotations

import datetime
import json
import numbers
import re
import tempfile
import warnings
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

try:
    import numpy
    from sklearn.base import BaseEstimator, ClassifierMixin, RegressorMixin
    from sklearn.utils import check_array
    from sklearn.utils.class_weight import compute_class_weight
    from sklearn.utils.multiclass import check_classification_targets
    from sklearn.utils.validation import check_is_fitted, column_or_1d, validate_data
except ImportError as missing:
    raise ImportError(
        'the estimators need scikit-learn 1.6 or later: pip install "tributary-federated[sklearn]"'
    ) from missing

from . import _names, _settings, _training
from ._cards import write_with_card
from ._frames import (
    Column,
    cell_text,
    column_of,
    columns_of,
    has_names,
    is_missing,
    library_of,
    timedelta_options,
    unused_name,
    write_csv,
)
from ._messages import SimulatedPrivacyWarning, spell, warn
from ._models.frames import build_frame
from ._models.scores import most_probable
from ._program import call
from ._progress import without_progress
from .model import load_model

if TYPE_CHECKING:
    import pandas
    import xgboost
    from numpy.typing import NDArray
    from typing_extensions import Self

#: A simulation needs a test table. Its scores are not reported, so it is a copy of about this many training rows.
TEST_ROWS = 20
#: With ``site``, that table also has about this many rows of each agency, which show whether the model harms one.
SITE_TEST_ROWS = 500
#: A job accepts class weights that differ by a factor of up to 10,000; this leaves room for rounding.
MAX_WEIGHT_RATIO = 9999
#: Column names that a job accepts. If any name does not match, all columns are renamed ``x0``, ``x1`` and so on.
USABLE_NAME = re.compile(r"\S(.{0,58}\S)?")


class _FederatedEstimator(BaseEstimator):  # type: ignore[misc]
    """Base class of the estimators, which reads ``X``, runs the simulation and applies the model."""

    # An estimator that release 0.4.0 pickled lacks these parameters.
    max_depth: int | None = None
    n_estimators: int | None = None

    @_names.explains_unknown_names(_settings.SHORTCUTS)
    def __init__(
        self,
        *,
        epsilon: float | None = 2.0,
        delta: float | None = None,
        family: str | None = None,
        rounds: int | None = None,
        depth: int | None = None,
        learning_rate: float | None = None,
        settings: Mapping[str, Any] | None = None,
        random_state: Any = None,
        max_depth: int | None = None,
        n_estimators: int | None = None,
    ) -> None:
        self.epsilon = epsilon
        self.delta = delta
        self.family = family
        self.rounds = rounds
        self.depth = depth
        self.learning_rate = learning_rate
        self.settings = settings
        self.random_state = random_state
        self.max_depth = max_depth
        self.n_estimators = n_estimators

    def __sklearn_tags__(self) -> Any:
        tags = super().__sklearn_tags__()
        tags.input_tags.allow_nan = True
        tags.input_tags.string = True
        return tags

    @property
    def feature_importances_(self) -> NDArray[numpy.float64]:
        """Each column's share of the total gain of all splits. Only tree models have this attribute."""
        check_is_fitted(self)
        if self.model_.description["model"]["family"] != "trees":
            raise AttributeError("only trees have feature_importances_: use sklearn.inspection.permutation_importance")
        return numpy.array([self._lazy.importances.get(name, 0.0) for name in self._names])

    def to_xgboost(self, X: Any) -> tuple[xgboost.Booster, pandas.DataFrame]:
        """The trees as an XGBoost booster, and ``X`` as its inputs, for SHAP: see ``Model.to_xgboost``."""
        table = self._table(X)
        booster, inputs = self.model_.to_xgboost(table)
        return booster, build_frame(X, inputs)

    def _features(self, X: Any, reset: bool) -> list[Column]:
        """The columns of ``X``, checked as scikit-learn checks them."""
        if not has_names(X) or hasattr(X, "toarray"):
            # numpy would turn the numbers in a list with texts into texts.
            array = numpy.array(X, dtype=object) if _mixes_types(X) else X
            X = check_array(array, dtype=None, ensure_all_finite=False, estimator=self)
        elif getattr(X, "ndim", 2) != 2:
            raise ValueError("X has one dimension. Reshape your data to (rows, columns), for example with to_frame()")
        columns = columns_of(X, with_index=False)
        if has_names(X) and library_of(X) != "pandas":
            self._check_names([column.name for column in columns], reset)
        else:
            validate_data(self, X, reset=reset, skip_check_array=True)
        if not len(columns[0].values):
            raise ValueError("X has no rows")
        for column in columns:
            if column.is_numeric() and not column.is_category and _has_infinity(column):
                raise ValueError(f"Input X contains infinity in column {column.name!r}: replace it, for example by NaN")
        return columns

    def _check_names(self, names: list[str], reset: bool) -> None:
        """What ``validate_data`` does, for frame types that some scikit-learn versions do not recognise."""
        known = getattr(self, "feature_names_in_", None)
        if reset:
            self.feature_names_in_, self.n_features_in_ = numpy.array(names, dtype=object), len(names)
        elif known is not None and list(known) != names:
            raise ValueError(f"The feature names should match those that were passed during fit: {list(known)}")
        elif len(names) != self.n_features_in_:
            expected = f"{type(self).__name__} is expecting {self.n_features_in_} features as input"
            raise ValueError(f"X has {len(names)} features, but {expected}")
        elif known is None:
            warnings.warn(f"X has feature names, but {type(self).__name__} was fitted without them", stacklevel=2)

    def _targets(self, y: Any, rows: int) -> NDArray[Any]:
        """``y`` as a one-dimensional array without missing values."""
        if y is None:
            raise ValueError(f"{type(self).__name__} requires y to be passed, but the target y is None")
        array: NDArray[Any] = column_or_1d(numpy.asarray(y), warn=True)
        if len(array) != rows:
            raise ValueError(f"Found input variables with inconsistent numbers of samples: {[rows, len(array)]}")
        if array.dtype.kind == "O" and any(map(is_missing, array)):
            raise ValueError("Input y contains NaN: leave out the rows without a target")
        check_array(array, dtype=None, ensure_2d=False, input_name="y")
        return array

    def _train(
        self,
        features: list[Column],
        roles: Mapping[str, Any],
        options: Mapping[str, Any],
        settings: Mapping[str, Any],
        test_rows: Sequence[int],
    ) -> None:
        """Runs the simulation on all rows and keeps its model. ``roles`` has the values of target, site and person."""
        changes = self._settings(settings)
        table = _with_usable_names(features, hasattr(self, "feature_names_in_"))
        names = [column.name for column in table]
        options = {**options, **_types(table), **timedelta_options(table), "family": self.family, "keep_all": True, "skip_rows": "none"}
        for role, values in roles.items():
            if values is not None:
                table.append(_role_column(role, values, table))
                options[role] = table[-1].name
        if "site" in options:
            test_rows = sorted({*test_rows, *_rows_of_each(next(each for each in table if each.name == options["site"]))})
        with tempfile.TemporaryDirectory(prefix="tributary-") as name:
            folder = Path(name)
            categories = [column for column in table if column.name in options["category"]]
            write_csv(folder / "test.csv", [replace(each, values=[each.values[at] for at in test_rows]) for each in table])
            file, changes = write_with_card(folder / "table.csv", table, categories), {"partition.test": "test.csv", **changes}
            decisions = _training.draft(file, folder, self.epsilon, options, changes)
            run_options = {"no_comparisons": True, "save_job": folder / "job.toml"}
            output = call("run", folder / "scenario.toml", folder / "results", run_options, without_progress(notes=False))
            self.model_ = load_model(folder / "results")
            summary = json.loads((folder / "results" / "summary.json").read_text(encoding="utf-8"))
            self.row_account_: dict[str, Any] = summary["row_account"]
            self.job_ = (folder / "job.toml").read_text(encoding="utf-8")
        self._names, self._lazy = names, _LazyImportances(self.model_)
        warn(each["text"] for each in decisions if _needs_warning(each, options))
        # The test table is too small to judge the calibration.
        found = [event for event in output.all("warning") if event.get("topic") != "calibration"]
        warn(spell(event, {"keep": "that column in X", "set": "settings="}) for event in found)
        warn([] if self.epsilon is None else [_training.SIMULATED_NOISE], SimulatedPrivacyWarning)

    def _settings(self, own: Mapping[str, Any]) -> dict[str, Any]:
        """The estimator's constructor arguments and ``own``, as job and scenario settings."""
        if self.epsilon is not None and not (isinstance(self.epsilon, numbers.Real) and 0 < self.epsilon < numpy.inf):
            raise ValueError(f"epsilon must be a positive number, or None for no differential privacy, not {self.epsilon!r}")
        sizes = {"depth": self.depth, "max_depth": self.max_depth, "rounds": self.rounds, "n_estimators": self.n_estimators}
        given = _names.with_own_names(sizes)
        named = {"depth": given["depth"], "learning_rate": self.learning_rate, "delta": self.epsilon and self.delta}
        settings = {_settings.SHORTCUTS[name]: value for name, value in named.items()}
        settings["training.rounds"] = given["rounds"]
        return {
            **_settings.for_seed(self.random_state),
            **{key: value for key, value in settings.items() if value is not None},
            **own,
            **dict(_settings.flatten(self.settings or {})),
        }

    def _table(self, X: Any) -> dict[str, Any]:
        """The columns of ``X``, keyed by the column names with which the model was trained."""
        check_is_fitted(self, "model_")
        return {name: column.values for name, column in zip(self._names, self._features(X, reset=False))}

    def _answers(self, X: Any) -> NDArray[numpy.float64]:
        table = self._table(X)
        return self.model_.predict(table).astype(numpy.float64)


class FederatedClassifier(ClassifierMixin, _FederatedEstimator):  # type: ignore[misc]
    """A classifier that a simulated federation trains on all rows it is given.

    The noise of a simulation is derived from its seed and gives no privacy. The estimator shows the accuracy that a
    real federation would reach at this epsilon.

    ``X`` is an array, a frame of pandas or polars, an Arrow table or a dictionary of columns. It may have missing
    values. String and categorical columns become categorical features, a date column becomes its time, month,
    weekday and hour, and all others are numeric.

    Args:
        epsilon: The simulated epsilon per record or person. ``None`` disables differential privacy.
        delta: The delta of the privacy guarantee. ``delta``, ``family``, ``rounds``, ``depth`` and ``learning_rate``
            are chosen to suit the data if they are ``None``.
        family: ``"trees"`` or ``"mlp"``.
        rounds: Training rounds.
        depth: The depth of each tree.
        learning_rate: The size of each round's step.
        class_weight: Weights by label, or ``"balanced"``. Weights shift the predicted probabilities.
        settings: Overrides of job and scenario settings, such as ``{"partition.agencies": 20}``.
        random_state: The seed of the split into agencies, the trees and the noise. ``None`` uses a fixed seed.
        max_depth: Another name for ``depth``.
        n_estimators: Another name for ``rounds``. With differential privacy, a round adds several trees.

    Attributes:
        classes_: The labels, sorted.
        model_: The trained model, a ``tributary.Model``.
        job_: The text of the job file.
        row_account_: The rows that were ``read``, ``used``, ``left_out`` and ``changed``, and their ``summary``.
    """

    @_names.explains_unknown_names(_settings.SHORTCUTS)
    def __init__(
        self,
        *,
        epsilon: float | None = 2.0,
        delta: float | None = None,
        family: str | None = None,
        rounds: int | None = None,
        depth: int | None = None,
        learning_rate: float | None = None,
        class_weight: Mapping[Any, float] | str | None = None,
        settings: Mapping[str, Any] | None = None,
        random_state: Any = None,
        max_depth: int | None = None,
        n_estimators: int | None = None,
    ) -> None:
        super().__init__(
            epsilon=epsilon,
            delta=delta,
            family=family,
            rounds=rounds,
            depth=depth,
            learning_rate=learning_rate,
            settings=settings,
            random_state=random_state,
            max_depth=max_depth,
            n_estimators=n_estimators,
        )
        self.class_weight = class_weight

    def __sklearn_tags__(self) -> Any:
        tags = super().__sklearn_tags__()
        # scikit-learn expects a minimum score on a few hundred rows, where the noise can outweigh the data.
        tags.classifier_tags.poor_score = self.epsilon is not None
        return tags

    def fit(self, X: Any, y: Any, site: Any = None, person: Any = None) -> Self:
        """Trains the model.

        Args:
            X: The features.
            y: The label of each row.
            site: The agency of each row. By default, rows are split randomly among five agencies.
            person: The person identifier of each row, if people have several rows.
        """
        features = self._features(X, reset=True)
        labels = self._targets(y, len(features[0].values))
        check_classification_targets(labels)
        classes, first_rows, codes = numpy.unique(labels, return_index=True, return_inverse=True)
        if len(classes) < 2:
            raise ValueError("y has only one class, and a classifier needs two or more")
        settings = {}
        if self.class_weight is not None:
            weights = compute_class_weight(self.class_weight, classes=classes, y=labels)
            smallest = weights.max() / MAX_WEIGHT_RATIO
            if (weights < 0).any():
                raise ValueError("class_weight has a negative weight")
            if weights.min() < smallest:
                warn([f"class weights are raised to at least 1/{MAX_WEIGHT_RATIO:,} of the largest one"])
            settings[_training.CLASS_WEIGHTS] = dict(enumerate(weights.clip(min=smallest).tolist()))
        # The job sees the indices of the classes, so that no spelling of a label matters.
        options = {"kind": "classes", "positive": "1" if len(classes) == 2 else None}
        test_rows = sorted({*first_rows.tolist(), *range(min(len(codes), TEST_ROWS))})
        self._train(features, {"target": codes, "site": site, "person": person}, options, settings, test_rows)
        self.classes_ = classes
        return self

    def predict_proba(self, X: Any) -> NDArray[numpy.float64]:
        """The probability of each label, ``[rows, labels]`` in the order of ``classes_``."""
        answers = self._answers(X)
        if answers.ndim == 1:
            return numpy.stack([1 - answers, answers], axis=1)
        probabilities = numpy.zeros((len(answers), len(self.classes_)))
        codes = [int(code) for code in self.model_.description["data"]["label"]["classes"]]
        probabilities[:, codes] = answers / answers.sum(axis=1, keepdims=True)
        return probabilities

    def predict(self, X: Any) -> NDArray[Any]:
        """The most probable label of each row."""
        probabilities = self.predict_proba(X)
        return most_probable(self.classes_, probabilities)


class FederatedRegressor(RegressorMixin, _FederatedEstimator):  # type: ignore[misc]
    """A regressor with squared error that a simulated federation trains on all rows it is given.

    Inputs, parameters and attributes are those of ``FederatedClassifier``, without the classes and their weights. The
    noise of a simulation gives no privacy.
    """

    def __sklearn_tags__(self) -> Any:
        tags = super().__sklearn_tags__()
        # scikit-learn expects an R squared of 0.5 on 200 rows. With noise, the score depends on the seed.
        tags.regressor_tags.poor_score = self.epsilon is not None
        return tags

    def fit(self, X: Any, y: Any, site: Any = None, person: Any = None) -> Self:
        """Trains the model. The arguments are those of ``FederatedClassifier.fit``."""
        features = self._features(X, reset=True)
        targets = self._targets(y, len(features[0].values)).astype(numpy.float64)
        if targets.min() == targets.max():
            raise ValueError(f"y is the same in all rows (n_samples = {len(targets)}), so there is nothing to learn")
        test_rows = sorted({int(targets.argmin()), int(targets.argmax()), *range(min(len(targets), TEST_ROWS))})
        self._train(features, {"target": targets, "site": site, "person": person}, {"kind": "number"}, {}, test_rows)
        return self

    def predict(self, X: Any) -> NDArray[numpy.float64]:
        """Returns the predicted value for each row."""
        return self._answers(X)


class _LazyImportances:
    """Computes importances on first use, and keeps them outside the estimator, whose attributes only ``fit`` may change."""

    def __init__(self, model: Any) -> None:
        self.model = model

    @cached_property
    def importances(self) -> dict[str, float]:
        return dict(self.model.importances())


def _needs_warning(decision: Mapping[str, Any], options: Mapping[str, Any]) -> bool:
    """Estimators do not print the decisions of ``tributary new``, so each one that changes or omits data is a warning."""
    topic, column = decision["topic"], decision["column"]
    is_clamp = topic == "bounds" and column == options["target"]
    is_omission = topic == "left_out" and column not in options["ignore"]
    return bool(decision["warning"] and topic != "privacy") or is_clamp or is_omission or topic == "words"


def _rows_of_each(site: Column) -> list[int]:
    """Evenly spaced rows of each agency, at most ``SITE_TEST_ROWS`` of one."""
    rows: dict[str, list[int]] = {}
    for at, value in enumerate(site.values):
        rows.setdefault(cell_text(value), []).append(at)
    return [at for own in rows.values() for at in own[:: 1 + (len(own) - 1) // SITE_TEST_ROWS]]


def _mixes_types(X: Any) -> bool:
    rows = X if isinstance(X, (list, tuple)) else []
    return any(isinstance(row, (list, tuple)) and any(isinstance(cell, str) for cell in row) for row in rows)


def _has_infinity(column: Column) -> bool:
    if getattr(column.values, "dtype", object) != object:
        return bool(numpy.isinf(column.values).any())
    return any(isinstance(value, numbers.Real) and abs(value) == numpy.inf for value in column.values)


def _with_usable_names(columns: Sequence[Column], are_named: bool) -> list[Column]:
    names = [column.name for column in columns]
    are_distinct = len({" ".join(name.casefold().split()) for name in names}) == len(names)
    if are_named and are_distinct and all(name.isprintable() and USABLE_NAME.fullmatch(name) for name in names):
        return list(columns)
    return [replace(column, name=f"x{at}") for at, column in enumerate(columns)]


def _types(columns: Sequence[Column]) -> dict[str, list[str]]:
    """The options that tell ``tributary new`` how to read each column, so that it guesses nothing."""
    types: dict[str, list[str]] = {"number": [], "category": [], "keep": [], "ignore": []}
    varying = {column.name for column in columns if _varies(column)}
    for column in columns:
        holds_dates = not column.is_category and column.holds_dates()
        if holds_dates and any(isinstance(value, datetime.time) for value in column.values):
            raise TypeError(f"column {column.name!r} holds times without dates: convert them to numbers, such as the hour")
        if varying and column.name not in varying:
            types["ignore"].append(column.name)
        elif holds_dates:
            types["keep"].append(column.name)
        else:
            types["number" if column.is_numeric() and not column.is_category else "category"].append(column.name)
    return types


def _varies(column: Column) -> bool:
    first = cell_text(column.values[0])
    return any(cell_text(value) != first for value in column.values)


def _role_column(role: str, values: Any, table: Sequence[Column]) -> Column:
    if isinstance(values, str):
        raise TypeError(f"{role} needs a value for each row, as in {role}=frame[{values!r}], not a column name")
    column = column_of(unused_name(role, table), values)
    if len(column.values) != len(table[0].values):
        raise ValueError(f"{role} has {len(column.values)} values, and X has {len(table[0].values)} rows")
    return column
