"""Measures what each site gains from one private model on words, before and after it adapts that model to its own records.

    python benchmarks/training/many_tasks.py reports vaers.csv.gz --out target/tasks
    python benchmarks/training/many_tasks.py occupations jobs.csv.gz --codes jobs.codes.csv --out target/tasks

`benchmarks/data/build_corpora.py` builds both corpora. Tributary only writes predictions, and scikit-learn scores them. With
--validation, the scored records are those on which the defaults were chosen. A repeated command reuses finished runs. The script
needs the package, matplotlib, pandas and scikit-learn, but no PyTorch.
"""

import argparse
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy
import pandas
from matplotlib import pyplot
from scipy import sparse
from sklearn import set_config
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import average_precision_score, f1_score, roc_auc_score
from sklearn.svm import LinearSVC
from tributary._program import find

OUTCOMES, NEW_OUTCOMES = ["hospital", "visit", "unrecovered", "late"], ["critical", "disabled"]
#: The number of frequent symptoms that become tasks. Every fifth stays outside the job.
SYMPTOMS = 60
#: Each state labels one in this many tasks, and all tasks on `FULLY_LABELLED` reports that the job does not read.
LABEL_SHARE, FULLY_LABELLED = 4, 200
#: Of 1, 3, 10, 30 and 100, this gave the TF-IDF regression its best mean AUC on six states' validation reports.
TF_IDF_COST = 10
FIELDS = ["title", "office", "bureau", "appointment"]


def run(folder: Path, *arguments: Any) -> None:
    """Runs a command of Tributary, and keeps its output in the folder's log."""
    with open(folder / "commands.log", "a", encoding="utf-8") as log:
        if subprocess.run([find(), "tributary", *map(str, arguments)], cwd=folder, stdout=log, stderr=log, check=False).returncode:
            raise SystemExit(f"error: `tributary {arguments[0]}` failed; see {log.name}")


def train_shared(folder: Path, train: Any, draft: list[Any], options: argparse.Namespace) -> Iterator[tuple[int, str]]:
    """Drafts the default job on all of ``train``, and yields each seed with the folder of its run."""
    folder.mkdir(parents=True, exist_ok=True)
    train.to_csv(folder / "train.csv", index=False)
    # The summary's own test figures are not used.
    train.groupby("site").head(20).to_csv(folder / "sample.csv", index=False)
    settings = [f"privacy.delta={options.delta}", f"partition.test={folder}/sample.csv", *options.set]
    draft = [*draft, "--site", "site", "--epsilon", options.epsilon, *(f"--set={each}" for each in settings)]
    for seed in range(1, options.seeds + 1):
        if not (folder / f"seed-{seed}/model.safetensors").exists():
            run(folder, "new", "train.csv", *draft, f"--set=seed={seed}", "--out", "draft", "--replace")
            before = sum(os.times()[2:4])
            run(folder, "run", "draft/scenario.toml", "--no-comparisons", "--out", f"seed-{seed}")
            print(f"{folder.name}, seed {seed}: trained in {sum(os.times()[2:4]) - before:.0f} processor seconds", flush=True)
        yield seed, f"seed-{seed}"


def predict(folder: Path, model: str, table: str) -> Any:
    """A model's probabilities for the rows of a table."""
    path = folder / model / f"{Path(table).parent.name}-predictions.csv"
    if not path.exists():
        run(folder, "predict", table, "--model", model, "--out", path)
    return pandas.read_csv(path)


def adapt(folder: Path, shared: str, site: str, name: str, *arguments: Any) -> Any:
    """The predictions of a model that a site has adapted to its own records, for its test records."""
    model = f"{site}/{name}"
    if not (folder / model / "model-card.json").exists():
        run(folder, "model", "adapt", shared, f"{site}/own.csv", "--out", model, "--no-alone", *arguments)
    return predict(folder, model, f"{site}/test.csv")


def predict_for_site(folder: Path, models: dict[int, str], site: str, *arguments: Any) -> Iterator[tuple[str, int, Any]]:
    """Yields the name, the seed and the predictions of each of Tributary's models. At strength 0, a site is alone."""
    yield "alone", 0, adapt(folder, models[1], site, "alone", *arguments, "--strength", 0)
    for seed, model in models.items():
        yield "shared", seed, predict(folder, model, f"{site}/test.csv")
        yield "adapted", seed, adapt(folder, model, site, f"adapted-{seed}", *arguments)


def write_site(folder: Path, site: str, **tables: Any) -> None:
    (folder / site).mkdir(exist_ok=True)
    for name, table in tables.items():
        table.to_csv(folder / site / f"{name}.csv", index=False)


def read_reports(path: Path, last_year: int) -> tuple[Any, list[str], list[str]]:
    """The reports with a column for each task, the tasks of the job, and the tasks outside it."""
    table = pandas.read_csv(path).fillna({"symptoms": ""}).sort_values(["year", "id"], ignore_index=True)
    terms = table["symptoms"].str.split("|").explode()
    is_recent = table["year"].between(last_year - 4, last_year)[terms.index]
    frequent = list(terms[is_recent & (terms != "")].value_counts().index[:SYMPTOMS])
    symptoms = pandas.DataFrame({term: table.index.isin(terms.index[terms == term]) for term in frequent})
    labels = pandas.concat([table[OUTCOMES + NEW_OUTCOMES], symptoms], axis=1).astype(float).astype("Int8")
    new = frequent[4::5]
    return table[["site", "year", "text"]].join(labels), OUTCOMES + [term for term in frequent if term not in new], NEW_OUTCOMES + new


def regress_on_tf_idf(own: Any, test: Any, tasks: list[str]) -> Any:
    """The probabilities from one logistic regression for each task, on all of a site's labels for it."""
    vectoriser = TfidfVectorizer(sublinear_tf=True).fit(own["text"])
    inputs, scored = vectoriser.transform(own["text"]), vectoriser.transform(test["text"])
    probabilities = {}
    for task in tasks:
        is_known = own[task].notna().to_numpy()
        model = LogisticRegression(C=TF_IDF_COST, solver="liblinear").fit(inputs[is_known], own[task].dropna().astype(int))
        probabilities[task] = model.predict_proba(scored)[:, 1]
    return pandas.DataFrame(probabilities)


def score_task(labels: Any, probabilities: Any) -> dict[str, float]:
    is_known = labels.notna().to_numpy()
    truth, found = labels.dropna().to_numpy(int), probabilities.to_numpy()[is_known]
    return {"AUC": roc_auc_score(truth, found), "average precision": average_precision_score(truth, found)}


def study_reports(options: argparse.Namespace, folder: Path) -> Any:
    """One row for each state, task, model and seed."""
    last_year = 2003 if options.validation else 2004
    table, shared, new = read_reports(options.corpus, last_year)
    train, test = (table[table["year"] <= last_year], table[table["year"].between(last_year + 1, 2004 if options.validation else 9999)])
    sites, archives = list(train["site"].value_counts().index[::-1]), {}
    # With fewer sites than shares, some tasks would have no label at all.
    shares = min(LABEL_SHARE, len(sites))
    for rank, site in enumerate(sites):
        reports = train[train["site"] == site]
        few = reports.tail(max(2 * FULLY_LABELLED, len(reports) // 3)).sample(min(FULLY_LABELLED, len(reports) // 2), random_state=0)
        labelled = shared if options.control else shared[rank % shares :: shares]
        archives[site] = (reports.drop(few.index)[["site", "text", *labelled]], few)
    pooled = pandas.concat([archive for archive, _ in archives.values()])[["site", "text", *shared]]
    models = dict(train_shared(folder, pooled, ["--text", "text", *(f"--target={task}" for task in shared)], options))
    rows = []
    for site in sites[:: options.every]:
        (archive, few), scored = archives[site], test[test["site"] == site]
        write_site(folder, site, own=archive, few=few, test=scored[["text"]])
        # A task is scored if it has both answers among the fully labelled reports and among the test reports.
        tasks = [task for task in shared + new if few[task].nunique() == scored[task].nunique() == 2]
        arguments = ["--validation", f"{site}/few.csv", *(f"--target={task}" for task in new if task in tasks)]
        baselines = [
            ("constant", 0, pandas.DataFrame(0.0, range(len(scored)), tasks)),
            ("TF-IDF alone", 0, regress_on_tf_idf(pandas.concat([archive, few]), scored, tasks)),
        ]
        for model, seed, predictions in [*baselines, *predict_for_site(folder, models, site, *arguments)]:
            for task in (task for task in tasks if task in predictions):
                group = "new tasks" if task in new else "own tasks" if task in archive else "tasks that others labelled"
                row = {"group": group, "site": site, "records": len(archive) + len(few), "model": model, "seed": seed, "weight": 1}
                rows.append(row | score_task(scored[task], predictions[task]))
    return pandas.DataFrame(rows)


def classify_by_tf_idf(table: Any, cost: float) -> Any:
    """The code of each of a site's records from an SVM on its training records."""
    texts, is_training = table[FIELDS].agg(" ".join, axis=1), (table["split"] == "train").to_numpy()
    blocks = [TfidfVectorizer(sublinear_tf=True, ngram_range=(1, 2)).fit(column[is_training]) for column in (table["title"], texts)]
    inputs = sparse.hstack([blocks[0].transform(table["title"]), 0.4 * blocks[1].transform(texts)], "csr")
    codes = table["series"][is_training]
    known = LinearSVC(C=cost, random_state=0).fit(inputs[is_training], codes).predict(inputs) if codes.nunique() > 1 else codes.iloc[0]
    return pandas.Series(known, table.index)


def study_occupations(options: argparse.Namespace, folder: Path) -> Any:
    """One row for each department, model and seed."""
    table = pandas.read_csv(options.corpus, dtype=str, keep_default_na=False).query("split != 'extra'")
    train, test = table[table["split"] == "train"], table[table["split"] == ("validation" if options.validation else "test")]
    draft = ["--text", "title", "--text", "office", "--target", "series", "--codes", options.codes.resolve()]
    models = dict(train_shared(folder, train[["site", *FIELDS, "series"]], draft, options))
    candidates = [pandas.concat(classify_by_tf_idf(own, cost) for _, own in table.groupby("site")) for cost in (0.3, 1, 3)]
    svm = max(candidates, key=lambda codes: (codes[table.index] == table["series"])[table["split"] == "validation"].mean())
    rows = []
    for site, scored in test.groupby("site"):
        own = train[train["site"] == site]
        write_site(folder, str(site), own=own[[*FIELDS, "series"]], test=scored[FIELDS])
        coded = [("most frequent code", 0, [own["series"].mode()[0]] * len(scored)), ("TF-IDF alone", 0, svm[scored.index])]
        coded += [(model, seed, found.idxmax(axis=1)) for model, seed, found in predict_for_site(folder, models, str(site))]
        for model, seed, codes in coded:
            truth, found = scored["series"].to_numpy(str), numpy.asarray(codes, str)
            row = {"group": "occupations", "site": site, "records": len(own), "model": model, "seed": seed, "weight": len(scored)}
            rows.append(row | {"accuracy": (truth == found).mean(), "macro-F1": f1_score(truth, found, average="macro")})
    return pandas.DataFrame(rows)


def report(rows: Any, folder: Path) -> None:
    """Prints the means over sites, writes each site's scores, and plots each site's gain in the first metric."""
    metrics = list(rows.columns[-2:])
    sites = 100 * rows.groupby(["group", "site", "records", "weight", "model"])[metrics].mean().unstack("model")
    sites.round(1).to_csv(folder / "sites.csv")
    pyplot.rcParams["svg.fonttype"] = "none"
    groups = list(sites.groupby("group"))
    figure, (panels,) = pyplot.subplots(1, len(groups), figsize=(10, 3.4), sharey=True, squeeze=False, layout="constrained")
    for (group, scores), axes in zip(groups, panels):
        weights, first = scores.index.get_level_values("weight").to_numpy(), scores[metrics[0]].dropna(axis=1)
        means = (scores.mul(weights, axis=0).sum(min_count=1) / weights.sum()).unstack(0).dropna()
        print(f"\n{group}, {len(scores)} sites\n{means.round(1).to_string()}")
        for baseline in ("alone", "TF-IDF alone"):
            gains = first["adapted"] - first[baseline]
            counts = f"{(gains > 0).sum()} sites higher, {(gains < 0).sum()} lower, the worst by {gains.min():+.1f}"
            print(f"adapted against {baseline}: {counts}; mean {gains.mean():+.1f} ± {2 * gains.sem():.1f}")
        by_size, third = (first["adapted"] - first["alone"]).sort_index(level="records"), max(len(first) // 3, 1)
        print(f"mean gain of the {third} smallest and largest sites: {by_size.head(third).mean():+.1f}, {by_size.tail(third).mean():+.1f}")
        for model, marker in (("adapted", "o"), ("shared", "x")):
            if model in first:
                axes.scatter(scores.index.get_level_values("records"), first[model] - first["alone"], s=16, marker=marker, label=model)
        axes.axhline(0, color="grey", linewidth=0.8)
        axes.set(xscale="log", title=group, xlabel="training records of the site")
    panels[0].set_ylabel(f"gain over alone, points of {metrics[0]}")
    panels[-1].legend(fontsize="small")
    figure.savefig(folder / "gains.svg", metadata={"Date": None})


def add_job_options(parser: argparse.ArgumentParser) -> None:
    """Adds the options that `discharges.py` has too."""
    parser.add_argument("--out", type=Path, required=True)
    parser.add_argument("--epsilon", type=float, default=4)
    parser.add_argument("--delta", type=float, default=1e-6)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="change a setting of the job")
    parser.add_argument("--validation", action="store_true", help="score the validation records instead of the test records")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("study", choices=["reports", "occupations"])
    parser.add_argument("corpus", type=Path)
    parser.add_argument("--codes", type=Path, help="the list of occupations, with the columns code and title")
    add_job_options(parser)
    parser.add_argument("--control", action="store_true", help="give every state the labels of all the job's tasks")
    parser.add_argument("--every", type=int, default=1, metavar="N", help="score only every Nth state, in the order of size")
    options = parser.parse_args()
    # Checking the arguments takes longer than the many small scores do.
    set_config(skip_parameter_validation=True)
    if options.study == "occupations" and options.codes is None:
        parser.error("occupations needs --codes")
    folder = options.out.resolve() / "-".join([options.study, *(name for name in ("control", "validation") if getattr(options, name))])
    study = study_reports if options.study == "reports" else study_occupations
    report(study(options, folder), folder)


if __name__ == "__main__":
    main()
