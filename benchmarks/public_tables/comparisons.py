"""Counts, means, Table 1 and a regression: each is computed by Tributary from the files, and by pandas or statsmodels from
the table in memory."""

from __future__ import annotations

import math
import random
import warnings
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy
import pandas
import statsmodels.api

from .program import Program
from .sample import is_number

#: Aggregates in one query.
MAX_AGGREGATES = 60
#: Table 1 summarises at most this many columns.
MAX_CHARACTERISTICS = 12
#: The most levels of a column in Table 1, and of one that defines its groups or enters the regression.
MAX_LEVELS, MAX_GROUPS = 20, 6
#: Means and standard deviations may differ by this share of the column's largest magnitude.
TOLERANCE = 1e-6
#: Coefficients and their standard errors may differ by this share of the standard error.
REGRESSION_TOLERANCE = 0.01


@dataclass(frozen=True)
class Difference:
    """A figure that differs. A warning explains it if it names one of ``columns``."""

    columns: Sequence[str]
    text: str


@dataclass
class Comparison:
    """The outcome of one command."""

    warnings: list[str]
    figures: int = 0
    differences: list[Difference] = field(default_factory=list)

    def expect(self, columns: Sequence[str], what: str, found: Any, expected: float, margin: float = 1e-6) -> None:
        """Compares one figure. A figure that does not exist is ``None`` or NaN."""
        self.figures += 1
        number = math.nan if found is None else float(found)
        if not (abs(number - expected) <= margin or (math.isnan(number) and math.isnan(expected))):
            self.differences.append(Difference(columns, f"{what} is {found}, not {expected}"))


def compare(program: Program, frame: pandas.DataFrame, seed: str) -> Iterator[Comparison]:
    """Runs all commands. The seed picks the columns of Table 1 and of the regression."""
    frame = pandas.DataFrame({name: _stripped(cells) for name, cells in frame.items()})
    names = random.Random(seed).sample(list(frame.columns), len(frame.columns))
    numbers = [name for name in names if is_number(frame[name]) and frame[name].nunique() > 1]
    numbers = [name for name in numbers if numpy.isfinite(frame[name].dropna()).all()]
    categories = [name for name in names if not is_number(frame[name]) and 2 <= frame[name].nunique() <= MAX_LEVELS]
    # Analyses do not take dates for categories.
    categories = [name for name in categories if not frame[name].dropna().astype(str).str.match(r"\d{4}-\d\d").all()]
    groups = [name for name in categories if frame[name].nunique() <= MAX_GROUPS]
    yield from _counts_and_means(program, frame, numbers)
    by = groups[0] if groups else None
    # `--columns` and `--by` take lists with commas, so they cannot name a column that has one.
    characteristics = [name for name in names if name in numbers + categories and name != by and "," not in name]
    if characteristics:
        yield _table1(program, frame, characteristics[:MAX_CHARACTERISTICS], by)
    yield from _regression(program, frame, numbers, groups)


def _counts_and_means(program: Program, frame: pandas.DataFrame, numbers: Sequence[str]) -> Iterator[Comparison]:
    aggregates = [("COUNT", name) for name in frame.columns] + [("AVG", name) for name in numbers]
    for start in range(0, len(aggregates), MAX_AGGREGATES - 1):
        asked = aggregates[start : start + MAX_AGGREGATES - 1]
        items = ['{}("{}") AS a{}'.format(function, name.replace('"', '""'), at) for at, (function, name) in enumerate(asked)]
        answer = program.query(f"SELECT COUNT(*) AS n, {', '.join(items)} FROM t")
        comparison, row = Comparison(answer.warnings), answer.result["rows"][0]
        found = {column["name"]: value for column, value in zip(answer.result["columns"], row)}
        comparison.expect(list(frame.columns), "COUNT(*)", found["n"], len(frame))
        for at, (function, name) in enumerate(asked):
            cells = frame[name]
            expected, margin = (cells.count(), 1e-6) if function == "COUNT" else (cells.mean(), _margin(cells))
            comparison.expect([name], f"{function}({name})", found[f"a{at}"], expected, margin)
        yield comparison


def _table1(program: Program, frame: pandas.DataFrame, names: Sequence[str], by: str | None) -> Comparison:
    answer = program.analyse("table1", f"--columns={','.join(names)}", *([f"--by={by}"] if by else []))
    comparison = Comparison(answer.warnings)
    rows = {(row["column"], _key(row["level"]), _key(row["group"].removeprefix(f"{by}="))): row for row in answer.result["rows"]}
    parts = {"Overall": frame, **({level: frame[frame[by] == level] for level in frame[by].dropna().unique()} if by else {})}
    for group, part in parts.items():
        for name in names:
            cells, columns = part[name], [name, by] if by and part is not frame else [name]
            where = f"of {name} in Table 1 ({group})"
            if is_number(cells):
                row = rows.get((name, _key(None), _key(group)), {})
                comparison.expect(columns, f"the mean {where}", row.get("mean"), cells.mean(), _margin(frame[name]))
                comparison.expect(columns, f"the SD {where}", row.get("sd"), cells.std(), _margin(frame[name]))
                continue
            for level in cells.dropna().unique():
                row, count = rows.get((name, _key(level), _key(group)), {}), int((cells == level).sum())
                comparison.expect(columns, f"the count of {level!r} {where}", row.get("count"), count, 1e-3)
                comparison.expect(columns, f"the share of {level!r} {where}", row.get("percent"), 100 * count / cells.count(), 1e-3)
    return comparison


def _regression(program: Program, frame: pandas.DataFrame, numbers: Sequence[str], groups: Sequence[str]) -> Iterator[Comparison]:
    """Fits the first model that statsmodels can estimate: a logistic one for a column of two texts, or else a linear one."""
    outcomes = [name for name in groups if frame[name].nunique() == 2 and frame[name].dtype != "boolean"][:1] + list(numbers[:1])
    for outcome in outcomes:
        predictors = [name for name in numbers if name != outcome][:2] + [name for name in groups if name != outcome][-1:]
        columns = [outcome, *predictors]
        rows, event = frame[columns].dropna(), None if outcome in numbers else str(frame[outcome].dropna().iloc[0])
        if not predictors or _fit(rows, event, {}) is None:
            continue
        left = f"`{outcome}`" if event is None else f"I(`{outcome}` == {_string(event)})"
        formula = f"{left} ~ " + " + ".join(f"`{name}`" for name in predictors)
        answer = program.analyse("regress", "--family", "linear" if event is None else "logistic", formula)
        comparison, references = Comparison(answer.warnings), answer.result["references"]
        comparison.expect(columns, f"the number of records in {formula}", answer.result["records"], len(rows))
        for name in predictors:
            if isinstance(frame[name].dtype, pandas.CategoricalDtype):
                is_first = _key(references.get(name)) == _key(frame[name].cat.categories[0])
                comparison.expect([name], f"whether the first code of {name} is the reference", is_first, True)
        terms = {_key(term["term"].replace("`", "")): term for term in answer.result["terms"]}
        fitted = _fit(rows, event, references)
        for name, estimate in fitted.params.items() if fitted is not None else [("(Intercept)", math.inf)]:
            term, error = terms.get(_key(name), {}), math.nan if fitted is None else fitted.bse[name]
            comparison.expect(columns, f"{name} in {formula}", term.get("estimate"), estimate, REGRESSION_TOLERANCE * error)
            comparison.expect(columns, f"the error of {name} in {formula}", term.get("std_error"), error, REGRESSION_TOLERANCE * error)
        yield comparison
        return


def _fit(rows: pandas.DataFrame, event: str | None, references: dict[str, str]) -> Any:
    """The model of the first column by statsmodels, with robust errors, or ``None`` if the rows do not determine one."""
    outcome, *predictors = rows.columns
    design = pandas.DataFrame({"(Intercept)": 1.0}, index=rows.index)
    for name in predictors:
        if is_number(rows[name]):
            design[name] = rows[name]
            continue
        levels = rows[name].unique().tolist()
        if len(levels) < 2:
            return None
        reference = next((level for level in levels if _key(level) == _key(references.get(name))), levels[0])
        for level in levels:
            if level != reference:
                design[f"{name}={level}"] = (rows[name] == level).astype(float)
    scaled = design / design.abs().max().replace(0, 1)
    if len(rows) < 10 * design.shape[1] or numpy.linalg.cond(scaled) > 1e6:
        return None
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        if event is None:
            linear = statsmodels.api.OLS(rows[outcome].astype(float), design).fit(cov_type="HC0")
            return linear if 0 <= linear.rsquared < 1 - 1e-6 else None
        model = statsmodels.api.GLM((rows[outcome] == event).astype(float), design, statsmodels.api.families.Binomial())
        logistic = model.fit(cov_type="HC0")
        # Probabilities of 0 or 1 show separation, under which no finite estimate exists.
        return logistic if logistic.converged and logistic.fittedvalues.between(1e-6, 1 - 1e-6).all() else None


def _stripped(cells: pandas.Series) -> pandas.Series:
    """Texts without the blanks around them, which Tributary ignores in every format. A blank text is missing."""
    if is_number(cells) or cells.dtype == "boolean":
        return cells
    texts = cells.astype(object).map(lambda text: str(text).strip() or None, na_action="ignore")
    is_coded = isinstance(cells.dtype, pandas.CategoricalDtype)
    return texts.astype(pandas.CategoricalDtype(texts.dropna().unique().tolist())) if is_coded else texts


def _margin(cells: pandas.Series) -> float:
    return TOLERANCE * float(cells.abs().max())


def _key(label: object) -> str:
    """A label with booleans in lower case, as programs spell them differently."""
    text = str(label)
    for word in ("True", "False", "TRUE", "FALSE"):
        if text == word or text.endswith(f"={word}"):
            return text.removesuffix(word) + word.lower()
    return text


def _string(text: str) -> str:
    return f"'{text}'" if '"' in text else f'"{text}"'
