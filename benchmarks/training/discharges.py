"""Measures what hospitals that took no part in training gain from one private model on lists of diagnoses and procedures.

    python benchmarks/data/build_corpora.py discharges
    python benchmarks/training/discharges.py target/corpora/discharges.csv.gz --out target/tasks

The script prints the rows of the results page in Markdown, and writes each site's scores to sites.csv. With --validation, the
scored stays are those on which settings are chosen. A repeated command reuses finished runs, so give other programs or settings
another --out. The script needs the same packages as `many_tasks.py`.
"""

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy
import pandas
import tomllib
from many_tasks import (
    adapt,
    add_job_options,
    predict,
    score_task,
    train_shared,
    write_site,
)
from sklearn import set_config
from sklearn.ensemble import GradientBoostingClassifier
from sklearn.feature_extraction import DictVectorizer
from sklearn.metrics import log_loss

#: The prefixes of the ICD-9-CM codes that define each outcome, by their column.
CODED_OUTCOMES = {
    "kidney_failure": ("diagnoses", "584"),
    "sepsis": ("diagnoses", "038 9959"),
    "respiratory_failure": ("diagnoses", "51881 51884"),
    "heart_failure": ("diagnoses", "428"),
    "transfusion": ("procedures", "990"),
    "malnutrition": ("diagnoses", "260 261 262 263"),
    "dementia": ("diagnoses", "290 2941 2948 331"),
    "pneumonia": ("diagnoses", "480 481 482 483 485 486 507"),
    "substance_use": ("diagnoses", "291 292 303 304 3050 3052 3055 3056 3057 3059"),
}
#: Further prefixes that would reveal an outcome. No model reads these codes, or those that define an outcome.
REVEALING = {
    "diagnoses": {
        "death": "V667 V4986 4275 34882 798",
        "kidney_failure": "586",
        "sepsis": "78552 7907",
        "respiratory_failure": "5185 5188 7990 7991 V461",
        "heart_failure": "402 404 39891 425",
        "transfusion": "V582",
        "malnutrition": "7994 7832 V850",
        "dementia": "294 797",
        "pneumonia": "99731",
        "substance_use": "5710 5711 5712 5713 3575 5353 980 E860 V113",
    },
    "procedures": {"death": "9960", "kidney_failure": "3995", "respiratory_failure": "967 9604 9390", "substance_use": "946"},
}
OUTCOMES = ["death", "long_term_care", "long_stay", *CODED_OUTCOMES]
CATEGORIES, LISTS = ["sex", "payer", "admission", "origin"], ["diagnoses", "procedures"]
INPUTS = ["age", *CATEGORIES, *LISTS]
#: A stay is long if it has more days than this.
LONG_AFTER_DAYS = 7
SPLITS = {"train": 0.65, "validation": 0.1, "test": 0.25}
#: One in this many sites, in alphabetical order, takes no part in the job.
ABSENT_SHARE = 4
FEW_LABELS = 100
#: Among seven settings with 100 to 300 trees, these were within 0.3 points of the best mean AUC on validation stays.
BOOSTING: dict[str, Any] = {"n_estimators": 200, "learning_rate": 0.025, "max_depth": 7, "min_samples_leaf": 5, "max_features": "sqrt"}
#: Letters for a code's first digit. ICD-9-CM itself uses E and V.
LETTERS = str.maketrans("0123456789", "ABCDFGHIJK")
#: The metrics, each with its factor and its decimals on the page.
METRICS = {"AUC": (100, 1), "average precision": (100, 1), "log loss": (1, 3)}


def read_stays(path: Path) -> Any:
    """The stays with their outcomes and their split, and without the codes that reveal an outcome."""
    table = pandas.read_csv(path, dtype=dict.fromkeys(LISTS, str), keep_default_na=False)
    labels = {"death": table["status"] == "dead", "long_term_care": table["status"] == "long_term", "long_stay": table["days"] > LONG_AFTER_DAYS}
    for outcome, (column, prefixes) in CODED_OUTCOMES.items():
        labels[outcome] = table[column].str.contains(f"(?:^|;)(?:{'|'.join(prefixes.split())})")
    for column in LISTS:
        defining = [prefixes for source, prefixes in CODED_OUTCOMES.values() if source == column]
        hidden = tuple(" ".join([*defining, *REVEALING[column].values()]).split())
        table[column] = [";".join(code for code in cell.split(";") if not code.startswith(hidden)) or "none" for cell in table[column]]
    split = numpy.random.default_rng(0).choice(list(SPLITS), len(table), p=list(SPLITS.values()))
    return table[["site", *INPUTS]].join(pandas.DataFrame(labels).astype(int)).assign(split=split)


def list_codes(cell: str) -> list[str]:
    return [] if cell == "none" else cell.split(";")


def respell(table: Any) -> Any:
    """The same stays with codes in the form of ICD-10, as F01.9 for 4019. Distinct codes stay distinct."""

    def respell_cell(cell: str) -> str:
        return ";".join(f"{code[0].translate(LETTERS)}{code[1:3]}.{code[3:]}".rstrip(".") for code in list_codes(cell)) or "none"

    return table.assign(**{column: table[column].map(respell_cell) for column in LISTS})


def train(folder: Path, stays: Any, options: argparse.Namespace) -> dict[int, str]:
    """The default job's model for each seed. No option names the lists of codes, so the draft must find them."""
    models = dict(train_shared(folder, stays[["site", *INPUTS, *OUTCOMES]], [f"--target={outcome}" for outcome in OUTCOMES], options))
    features = tomllib.loads((folder / "draft/job.toml").read_text(encoding="utf-8"))["data"]["features"]
    if missed := set(LISTS) - {feature["column"] for feature in features if feature.get("terms", "").startswith("codes")}:
        raise SystemExit(f"error: the draft does not read {' and '.join(sorted(missed))} as codes; see {folder / 'commands.log'}")
    return models


def describe_stays(stays: Any) -> Iterator[dict[str, Any]]:
    """Yields each stay's features for boosting: its age, its categories, and its codes with all their prefixes."""
    for stay in stays[INPUTS].to_dict("records"):
        for column in LISTS:
            stay[column] = sorted({code[:length] for code in list_codes(stay[column]) for length in range(1, len(code) + 1)})
        yield stay


def estimate_rates(own: Any, rows: int) -> Any:
    """Predicts each outcome's rate at the site. Half a case of each answer keeps the log loss finite."""
    return pandas.DataFrame(((own[OUTCOMES].sum() + 0.5) / (len(own) + 1)).to_dict(), range(rows))


def boost(own: Any, scored: Any, path: Path) -> Any:
    """The probabilities from boosted trees for each outcome, or its rate if the site has only one answer. ``path`` keeps them."""
    if not path.exists():
        vectoriser = DictVectorizer(dtype=numpy.float32)
        inputs, new = vectoriser.fit_transform(describe_stays(own)), vectoriser.transform(describe_stays(scored))
        # No split can use a rarer feature.
        is_usable = inputs.getnnz(axis=0) >= BOOSTING["min_samples_leaf"]
        probabilities = estimate_rates(own, len(scored))
        for outcome in (outcome for outcome in OUTCOMES if own[outcome].nunique() == 2):
            model = GradientBoostingClassifier(**BOOSTING, random_state=0).fit(inputs[:, is_usable], own[outcome])
            probabilities[outcome] = model.predict_proba(new[:, is_usable])[:, 1]
        probabilities.to_csv(path, index=False)
    return pandas.read_csv(path)


def predict_at_site(folder: Path, models: dict[int, str], site: str, own: Any, scored: Any) -> Iterator[tuple[str, Any]]:
    """Yields each model's name and predictions, once for each seed on which they depend. A seed also draws the few labels."""
    own, test = own[INPUTS + OUTCOMES], scored[INPUTS]
    write_site(folder, site, own=own, test=test)
    yield "a constant", estimate_rates(own, len(test))
    yield "alone, gradient boosting, all labels", boost(own, test, folder / site / "boosting.csv")
    yield "alone, all labels", adapt(folder, models[1], site, "alone", "--strength", 0)
    for seed, model in models.items():
        few = f"{site}, draw {seed}"
        write_site(folder, few, own=own.sample(min(FEW_LABELS, len(own)), random_state=seed), test=test)
        yield f"alone, {FEW_LABELS} labels", adapt(folder, model, few, "alone", "--strength", 0)
        yield "shared, no labels", predict(folder, model, f"{site}/test.csv")
        yield f"adapted, {FEW_LABELS} labels", adapt(folder, model, few, "adapted")
        yield "adapted, all labels", adapt(folder, model, site, f"adapted-{seed}")


def score(stays: Any, predictions: Any) -> dict[str, float]:
    """Each metric's mean over the outcomes that have both answers among the stays."""
    scores = [
        score_task(stays[outcome], predictions[outcome]) | {"log loss": log_loss(stays[outcome], predictions[outcome])}
        for outcome in OUTCOMES
        if stays[outcome].nunique() == 2
    ]
    return {metric: factor * float(numpy.mean([each[metric] for each in scores])) for metric, (factor, _) in METRICS.items()}


def score_job(folder: Path, models: dict[int, str], scored: Any) -> float:
    """The mean AUC on the pooled held-out stays of the sites that trained."""
    write_site(folder, "members", test=scored[INPUTS])
    return float(numpy.mean([score(scored, predict(folder, model, "members/test.csv"))["AUC"] for model in models.values()]))


def report(rows: Any, folder: Path) -> None:
    """Prints the means over sites with their ranges, and writes each site's scores."""
    sites = rows.groupby(["model", "site", "records"], sort=False).mean()
    sites.round(4).to_csv(folder / "sites.csv")
    print(f"\n| | {' | '.join(METRICS)} |\n|{'---|' * (len(METRICS) + 1)}")
    for model, scores in sites.groupby("model", sort=False):
        cells = ("{:.{n}f} ({:.{n}f} to {:.{n}f})".format(*scores[name].agg(["mean", "min", "max"]), n=n) for name, (_, n) in METRICS.items())
        print(f"| {model} | {' | '.join(cells)} |")
    auc = sites["AUC"].unstack("model")
    print("\n| gain in AUC | mean | smallest | sites higher / lower |\n|---|---|---|---|")
    for model, baseline in [
        ("shared, no labels", "alone, all labels"),
        (f"adapted, {FEW_LABELS} labels", "shared, no labels"),
        ("adapted, all labels", "alone, all labels"),
        ("adapted, all labels", "alone, gradient boosting, all labels"),
    ]:
        gains = auc[model] - auc[baseline]
        print(f'| "{model}" over "{baseline}" | {gains.mean():.1f} | {gains.min():.1f} | {(gains > 0).sum()} / {(gains < 0).sum()} |'.replace("-", "−"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("corpus", type=Path)
    add_job_options(parser)
    options = parser.parse_args()
    # Checking the arguments takes longer than the many small trees do.
    set_config(skip_parameter_validation=True)
    folder = options.out.resolve() / ("discharges-validation" if options.validation else "discharges")
    stays = read_stays(options.corpus)
    absent = sorted(stays["site"].unique())[::ABSENT_SHARE]
    is_member, is_training = ~stays["site"].isin(absent), stays["split"] == "train"
    is_scored = stays["split"] == ("validation" if options.validation else "test")
    models = train(folder, stays[is_member & is_training], options)
    rows = []
    for site in absent:
        own, scored = (stays[(stays["site"] == site) & is_part] for is_part in (is_training, is_scored))
        for model, predictions in predict_at_site(folder, models, site, own, scored):
            rows.append({"model": model, "site": site, "records": len(own)} | score(scored, predictions))
    respelled, other = respell(stays), folder / "respelled"
    before = score_job(folder, models, stays[is_member & is_scored])
    after = score_job(other, train(other, respelled[is_member & is_training], options), respelled[is_member & is_scored])
    report(pandas.DataFrame(rows), folder)
    print(f"\nThe job's AUC is {before:.2f}, and {after:.2f} with respelled codes: a change of {after - before:+.2f}.")


if __name__ == "__main__":
    main()
