"""Compares the default private text classifier with what each site can train alone, on the sites' own test texts.

    python benchmarks/training/text_coding.py msha.csv.gz osha.csv.gz --out target/coding

A corpus is a CSV file with the columns site, text, label and split (train, validation or test). The validation texts choose the
baselines' regularisation. One sweep trains all seeds, so Tributary encodes each text once. A repeated command reuses finished runs.
The script needs the package with its extra `transformers`, matplotlib, pandas and scikit-learn.
"""

import argparse
import hashlib
import json
import runpy
import subprocess
from pathlib import Path
from typing import Any

import numpy
import pandas
import tomllib
import tributary
from matplotlib import pyplot
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import f1_score
from sklearn.preprocessing import normalize
from sklearn.svm import LinearSVC
from tributary._program import find

SCRIPT = Path(__file__).resolve().parents[2] / "docs/reference/training/classify.py"
#: The job's defaults, which the baselines on the same features need.
TEXT_FEATURES = {"buckets": 1024, "word_share": 0.5, "name_focus": 20.0}
ORDINARY = ["alone, regression on embeddings", "alone, TF-IDF regression", "alone, TF-IDF SVM"]
STRONG = "alone, text features"
#: A small site has fewer training texts than the first number, and a large one at least the second.
SMALL, LARGE = 200, 800


def read_corpus(path: Path, has_codes: bool) -> Any:
    """The corpus, with a valid agency name for each site."""
    table = pandas.read_csv(path, dtype=str, keep_default_na=False)
    table = table[table["split"].isin(["train", "validation", "test"])].reset_index(drop=True)
    sites = [set(table["site"][table["split"] == split]) for split in ("train", "test", "validation")]
    if not sites[0] == sites[1] >= sites[2] > set():
        raise SystemExit(f"error: {path} needs validation texts, and training and test texts for every site")
    if has_codes:
        table["label"] = [f"code {number}" for number in table["label"].factorize(sort=True)[0]]
    return table.assign(agency=[f"s{number:03}" for number in table["site"].factorize(sort=True)[0]])


def draft(table: Any, base: str, folder: Path) -> dict[str, Any]:
    """Writes the sites' tables and the default job, and returns the pinned job."""

    def write(rows: Any, name: str) -> None:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        rows[["agency", "text", "label"]].to_csv(folder / name, index=False)

    train, test = (table[table["split"] == split] for split in ("train", "test"))
    write(train, "corpus.csv")
    new = ["new", "corpus.csv", "--base", base, "--target", "label", "--site", "agency", "--out", "draft", "--replace"]
    for command in (new, ["resolve", "draft/job.toml", "--out", "pinned.toml"]):
        subprocess.run([find(), *command], cwd=folder, check=True, stdout=subprocess.DEVNULL)
    job: dict[str, Any] = tomllib.loads((folder / "pinned.toml").read_text(encoding="utf-8"))
    # The draft omits rare classes. Their test rows stay, and count as errors.
    listed = job["data"]["label"].get("classes", train["label"])
    write(test, "data/test.csv")
    for agency, rows in train.groupby("agency"):
        write(rows[rows["label"].isin(listed)], f"data/{agency}/train.csv")
        write(test[test["agency"] == agency], f"data/{agency}/test.csv")
    return job


def train_shared(folder: Path, options: argparse.Namespace) -> dict[str, dict[str, float]]:
    """For each epsilon, the mean macro-F1 and each site's mean accuracy."""
    scenario = {"job": str(folder / "draft/job.toml"), "data": str(folder / "data"), "sites": True, "curve": 0, "compare": []}
    tributary.sweep(scenario, folder / "sweep", options.seeds, vary={"epsilon": options.epsilon, **options.settings})
    runs = [json.loads(line) for line in (folder / "sweep/results.jsonl").read_text(encoding="utf-8").splitlines()]
    results = {}
    for epsilon in options.epsilon:
        own = [run for run in runs if run["target"] == epsilon]
        print(f"epsilon {epsilon:g}, {own[0]['rounds']} rounds, accuracy by seed:", *(f"{100 * run['accuracy']:.1f}" for run in own))
        scores = [{"macro-F1": run["macro_f1"], **{name: site["accuracy"] for name, site in run["sites"].items()}} for run in own]
        results[f"shared, epsilon {epsilon:g}"] = {key: float(numpy.mean([row[key] for row in scores])) for key in scores[0]}
    return results


def count_gains(table: Any, folder: Path, options: argparse.Namespace) -> None:
    """Compares one shared model with Tributary's own baselines, and counts the sites that gain or lose beyond chance."""
    folder.mkdir(parents=True, exist_ok=True)
    for split in ("train", "test"):
        table[table["split"] == split][["agency", "text", "label"]].to_csv(folder / f"{split}.csv", index=False)
    test = {"partition.test": str(folder / "test.csv"), "partition.test_share": None}
    training = {"epsilon": options.epsilon[0], "seed": 1, "settings": test, "out": folder / "run"}
    sites = tributary.tune(folder / "train.csv", base=options.base, target="label", site="agency", **training).run.gains
    size = sites["records"]
    groups = {"all sites": sites, "small sites": sites[size < SMALL], "large sites": sites[size >= LARGE]}
    for name, rows in ((name, rows) for name, rows in groups.items() if len(rows)):
        shared, alone = (100 * rows[key].dot(rows["test_records"]) / rows["test_records"].sum() for key in ("accuracy", "accuracy_alone"))
        print(f"{name}: {shared:.1f} shared, {alone:.1f} alone;", rows["verdict"].value_counts().to_dict())


def encode(table: Any, base: str, job: dict[str, Any]) -> tuple[Any, Any]:
    """Each text's mean embedding and its text features, computed without Tributary."""
    features = runpy.run_path(str(SCRIPT))["Features"](base, {"text_features": TEXT_FEATURES, **job["model"]}, job["data"])
    encoded = (features.encode(job["data"]["text"].get("prefix", "") + text) for text in table["text"])
    means, inputs = zip(*((states.mean(0).numpy(), features.compute(tokens, states).numpy()) for tokens, states in encoded))
    return normalize(numpy.stack(means)), normalize(numpy.stack(inputs))


def fit_by_group(table: Any, groups: Any, vectors: Any, models: list[Any]) -> Any:
    """The predictions of the model that is best on all validation texts, trained for each group. Without vectors it reads TF-IDF."""
    predictions = numpy.empty((len(models), len(table)), object)
    for _, rows in table.groupby(groups):
        is_training, labels = (rows["split"] == "train").to_numpy(), rows["label"].to_numpy(object)
        if vectors is None:
            inputs = TfidfVectorizer(sublinear_tf=True).fit(rows["text"][is_training]).transform(rows["text"])
        else:
            inputs = vectors[rows.index] - vectors[rows.index[is_training]].mean(0)
        known = labels[is_training]
        for own, model in zip(predictions, models):
            own[rows.index] = model.fit(inputs[is_training], known).predict(inputs) if len(set(known)) > 1 else known[0]
    return max(predictions, key=lambda own: (table["label"] == own)[table["split"] == "validation"].mean())


def train_baselines(table: Any, base: str, job: dict[str, Any], folder: Path) -> dict[str, dict[str, float]]:
    """The macro-F1 and each site's accuracy, for the models without privacy."""
    cache = folder / f"baselines-{hashlib.sha256((table.to_csv() + base).encode()).hexdigest()[:16]}.json"
    if not cache.exists():
        embeddings, features = encode(table, base, job)
        regressions, sites = [LogisticRegression(C=c, max_iter=1000) for c in (10, 100, 1000)], table["agency"]
        predictions = {
            "most frequent class": numpy.full(len(table), table["label"][table["split"] == "train"].mode()[0]),
            ORDINARY[0]: fit_by_group(table, sites, embeddings, regressions),
            ORDINARY[1]: fit_by_group(table, sites, None, regressions),
            ORDINARY[2]: fit_by_group(table, sites, None, [LinearSVC(C=c, random_state=0) for c in (0.3, 1, 3)]),
            STRONG: fit_by_group(table, sites, features, regressions),
            "pooled, text features": fit_by_group(table, numpy.zeros(len(table)), features, regressions[:2]),
        }
        test, scores = table[table["split"] == "test"], {}
        for name, predicted in predictions.items():
            by_site = (test["label"] == predicted[test.index]).groupby(test["agency"]).mean()
            scores[name] = {"macro-F1": f1_score(test["label"], predicted[test.index], average="macro"), **by_site}
        cache.write_text(json.dumps(scores), encoding="utf-8")
    return dict(json.loads(cache.read_text(encoding="utf-8")))


def report(table: Any, scores: Any, shared: str, folder: Path, axes: Any) -> None:
    """Prints the means, writes each site's accuracies, and plots the sites' gains from the model ``shared``."""
    counts, accuracy = pandas.crosstab(table["agency"], table["split"]), scores.drop("macro-F1")
    summary, size = pandas.DataFrame({"macro-F1": scores.loc["macro-F1"]}), counts["train"]
    for name, chosen in {"accuracy": size > 0, "small sites": size < SMALL, "large sites": size >= LARGE}.items():
        weights = counts["test"] * chosen
        summary[name] = accuracy.mul(weights, axis=0).sum() / weights.sum()
    print(summary.round(1).to_string())
    table.groupby("agency")[["site"]].first().join([counts, accuracy.round(1)]).to_csv(folder / "sites.csv", index=False)
    if STRONG not in scores:
        return
    best = summary["accuracy"][ORDINARY].idxmax()
    for baseline, label, marker in ((best, "the best ordinary model alone", "o"), (STRONG, "text features alone", "x")):
        gain = (accuracy[shared] - accuracy[baseline]).round(6)
        print(f"against {baseline}: {(gain > 0).sum()} of {len(gain)} sites are above, and {(gain < 0).sum()} below, perhaps by chance")
        axes.scatter(size, gain[size.index], s=18, marker=marker, label=f"against {label}")
    axes.axhline(0, color="grey", linewidth=0.8)
    axes.set(xscale="log", title=folder.name, xlabel="training texts of the site")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("corpora", type=Path, nargs="+")
    parser.add_argument("--out", type=Path, required=True)
    parser.add_argument("--base", default="sentence-transformers/all-MiniLM-L6-v2")
    parser.add_argument("--epsilon", type=float, nargs="+", default=[4, 1], help="the plot shows the first")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--settings", type=json.loads, default={}, help='such as {"model.embedding_norm": 4}')
    parser.add_argument("--codes", action="store_true", help='replace the labels by "code 0", "code 1" and so on')
    parser.add_argument("--count-gains", action="store_true", help="only count the sites that gain beyond chance, in one run")
    parser.add_argument("--no-baselines", action="store_true")
    options = parser.parse_args()
    pyplot.rcParams["svg.fonttype"] = "none"
    figure, (panels,) = pyplot.subplots(1, len(options.corpora), figsize=(10, 3.6), sharey=True, squeeze=False, layout="constrained")
    for path, axes in zip(options.corpora, panels):
        table, folder = read_corpus(path, options.codes), options.out.resolve() / path.name.split(".")[0]
        print(f"\n{folder.name}", flush=True)
        if options.count_gains:
            count_gains(table, folder / "gains", options)
            continue
        job = draft(table, options.base, folder)
        baselines = {} if options.no_baselines else train_baselines(table, options.base, job, folder)
        shared = train_shared(folder, options)
        report(table, 100 * pandas.DataFrame(baselines | shared), next(iter(shared)), folder, axes)
    if not (options.no_baselines or options.count_gains):
        panels[0].set_ylabel(f"gain at epsilon {options.epsilon[0]:g}, points of accuracy")
        panels[-1].legend(fontsize="small")
        figure.savefig(options.out / "gains.svg", metadata={"Date": None})


if __name__ == "__main__":
    main()
