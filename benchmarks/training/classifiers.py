"""Compares a private classifier on a frozen encoder, with default settings, to pooled logistic regression.

    python benchmarks/training/classifiers.py texts /usr/share/wordnet
    python benchmarks/training/classifiers.py pictures /usr/share/datasets/fashion-mnist

The folders are those of Debian's packages wordnet-base and dataset-fashion-mnist. The script needs the package with its
extra `transformers`, pandas, Pillow and scikit-learn. The defaults were chosen on neither data set.
"""

import argparse
import gzip
import random
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

import numpy
import pandas
import PIL.Image
import torch
import transformers
import tributary
from sklearn.dummy import DummyClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import log_loss

BASES = {"texts": "sentence-transformers/all-MiniLM-L6-v2", "pictures": "facebook/dinov2-small"}
#: ImageNet's mean and standard deviation of each channel, with which DINOv2 normalises its input.
MEAN, DEVIATION = torch.tensor([[0.485, 0.456, 0.406], [0.229, 0.224, 0.225]])[:, :, None, None]
BATCH = 50


class Score(NamedTuple):
    """A model's accuracy in percent and its log loss in nats, on the held-out records."""

    accuracy: float
    log_loss: float


def definitions(folder: Path, count: int) -> tuple[list[Any], list[str]]:
    """Random definitions of WordNet's nouns, each with its category: animal, artifact, feeling and so on."""
    lines = [line for line in (folder / "data.noun").read_text(encoding="utf-8").splitlines() if line[0].isdigit()]
    chosen = random.Random(1).sample(lines, count)
    return [line.partition(" | ")[2].partition(";")[0].strip() for line in chosen], [f"c{line.split()[1]}" for line in chosen]


def clothes(folder: Path, count: int) -> tuple[list[Any], list[str]]:
    """The first pictures of Fashion-MNIST, each with its kind of garment."""

    def read(name: str, header: int) -> Any:
        return numpy.frombuffer(gzip.decompress((folder / name).read_bytes()), numpy.uint8, offset=header)

    pictures = read("train-images-idx3-ubyte.gz", 16).reshape(-1, 28, 28)
    return list(pictures[:count]), [f"c{label}" for label in read("train-labels-idx1-ubyte.gz", 8)[:count]]


def embed(kind: str, records: list[Any], side: int) -> Any:
    """Each record's mean output, computed by transformers alone."""
    model = transformers.AutoModel.from_pretrained(BASES[kind]).requires_grad_(False)
    tokenizer: Any = transformers.AutoTokenizer.from_pretrained(BASES[kind]) if kind == "texts" else None
    vectors = numpy.zeros((len(records), model.config.hidden_size), numpy.float32)
    # Texts of similar lengths need little padding.
    order = sorted(range(len(records)), key=lambda at: len(records[at]))
    for start in range(0, len(order), BATCH):
        rows = order[start : start + BATCH]
        if tokenizer:
            batch = tokenizer([records[at] for at in rows], padding=True, truncation=True, return_tensors="pt")
            mask = batch["attention_mask"][..., None]
            vectors[rows] = ((model(**batch).last_hidden_state * mask).sum(1) / mask.sum(1)).numpy()
        else:
            pixels = torch.tensor(numpy.stack([records[at] for at in rows]))[:, None] / 255
            pixels = torch.nn.functional.interpolate(pixels, (side, side), mode="bilinear", antialias=True)
            vectors[rows] = model((pixels - MEAN) / DEVIATION).last_hidden_state.mean(1).numpy()
    return vectors


def baselines(vectors: Any, labels: list[str], train: int) -> dict[str, Score]:
    """Scores the classes' frequencies, and the most accurate of three logistic regressions, which favours that baseline."""
    unit = vectors / numpy.linalg.norm(vectors, axis=1, keepdims=True)

    def score(model: Any) -> Score:
        probabilities = model.fit(unit[:train], labels[:train]).predict_proba(unit[train:])
        loss = log_loss(labels[train:], probabilities, labels=model.classes_)
        return Score(100 * float(model.score(unit[train:], labels[train:])), float(loss))

    pooled = max(score(LogisticRegression(C=c, max_iter=1000)) for c in (3, 30, 300))
    return {"pooled": pooled, "class frequencies": score(DummyClassifier())}


def write(path: Path, records: list[Any], labels: list[str]) -> Path:
    """Writes pictures as a folder, and texts or vectors as Parquet."""
    if getattr(records[0], "ndim", 0) != 2:
        path = path.with_suffix(".parquet")
        pandas.DataFrame({"text" if isinstance(records[0], str) else "vector": records, "label": labels}).to_parquet(path)
        return path
    for at, (picture, label) in enumerate(zip(records, labels)):
        (path / label).mkdir(parents=True, exist_ok=True)
        PIL.Image.fromarray(picture).save(path / label / f"{at}.png")
    return path


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("kind", choices=list(BASES))
    parser.add_argument("folder", type=Path)
    parser.add_argument("--records", type=int, default=10_000)
    parser.add_argument("--test-records", type=int, default=2_000)
    parser.add_argument("--epsilon", type=float, default=4.0)
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--vectors", action="store_true", help="give the federation the embeddings as a column of vectors")
    parser.add_argument("--side", type=int, default=224, help="with --vectors, the side at which pictures are embedded")
    parser.add_argument("--no-centring", action="store_true", help="turn the centring rounds off, to show their effect")
    parser.add_argument("--skip", type=int, default=0, metavar="N", help="leave out the first N records, to get another sample")
    parser.add_argument("--cache", type=Path, help="a folder that keeps the embeddings between runs")
    options = parser.parse_args()
    if options.side != 224 and not options.vectors:
        parser.error("--side needs --vectors")

    train, count = options.records, options.records + options.test_records
    records, labels = (definitions if options.kind == "texts" else clothes)(options.folder, options.skip + count)
    records, labels = records[options.skip :], labels[options.skip :]
    with tempfile.TemporaryDirectory() as temporary:
        cached = (options.cache or Path(temporary)) / f"{options.kind}-{options.skip}-{count}-{options.side}.npy"
        if not cached.exists():
            cached.parent.mkdir(parents=True, exist_ok=True)
            numpy.save(cached, embed(options.kind, records, options.side))
        vectors = numpy.load(cached)
        given = list(vectors) if options.vectors else records
        table = write(Path(temporary, "train"), given[:train], labels[:train])
        # Every class is kept, so that both models are tested on the same records.
        settings: dict[str, Any] = {"partition.test": str(write(Path(temporary, "test"), given[train:], labels[train:]))}
        if options.no_centring:
            settings["training.centring_rounds"] = 0
        arguments = {"target": "label", "keep": "label", "epsilon": options.epsilon, "settings": settings, "progress": False}
        scores = []
        for seed in range(1, options.seeds + 1):
            if options.vectors:
                run = tributary.fit(table, seed=seed, no_comparisons=True, **arguments).run
            else:
                run = tributary.tune(table, BASES[options.kind], seed=seed, **arguments).run
            scores.append(Score(100 * run.summary["test_accuracy"], run.summary["test_log_loss"]))
    print("accuracy by seed:", ", ".join(f"{score.accuracy:.2f}" for score in scores))
    for name, score in {"private": Score(*numpy.mean(scores, axis=0)), **baselines(vectors, labels, train)}.items():
        print(f"{name}: accuracy {score.accuracy:.2f} %, log loss {score.log_loss:.3f}")


if __name__ == "__main__":
    main()
