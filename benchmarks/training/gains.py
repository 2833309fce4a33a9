"""Compares private fine-tuning at ten agencies with the base model, with one agency alone and with pooled training.

    python benchmarks/training/gains.py remarks plain:200:8:0.00025 private:2000:16:0.0012 base

A row is `base`, or KIND:TEXTS:PASSES:RATE, which trains on the corpus's first TEXTS texts with RATE as the first learning
rate. The kind `private` is `tributary.tune` at epsilon 8, and `plain` is PEFT without privacy. transformers evaluates all
models on the same held-out answers, and each later row is compared with the first. The script needs the package with its
extra `transformers`.
"""

from __future__ import annotations

import argparse
import json
import random
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

import answers
import numpy
import peft
import torch
import transformers
import tributary

AGENCIES = 10
RANK = 16
#: The number of texts in a step without privacy, and the default number in a private round.
PLAIN_BATCH, PRIVATE_BATCH = 16, 256


class Row(NamedTuple):
    """One model of the comparison."""

    kind: str
    texts: int = 0
    passes: int = 0
    rate: float = 0.0


def row(text: str) -> Row:
    """Parses a row of the command line."""
    if text == "base":
        return Row(text)
    kind, texts, passes, rate = text.split(":")
    if kind not in ("private", "plain"):
        raise ValueError(kind)
    return Row(kind, int(texts), int(passes), float(rate))


def train_plainly(model: Any, records: list[answers.Record], passes: int, rate: float) -> Any:
    """Trains adapters with Adam, at a learning rate that falls linearly to zero."""
    torch.manual_seed(1)
    model = peft.get_peft_model(model, peft.LoraConfig(r=RANK, lora_alpha=2 * RANK, target_modules="all-linear"))
    weights = [weight for weight in model.parameters() if weight.requires_grad]
    optimiser, draw = torch.optim.Adam(weights, betas=(0.9, 0.99)), random.Random(1)
    order = [record for _ in range(passes) for record in draw.sample(records, len(records))]
    for start in range(0, len(order), PLAIN_BATCH):
        optimiser.param_groups[0]["lr"] = rate * (1 - start / len(order))
        optimiser.zero_grad()
        torch.nn.functional.cross_entropy(*answers.predict(model, order[start : start + PLAIN_BATCH])).backward()
        torch.nn.utils.clip_grad_norm_(weights, 1.0)
        optimiser.step()
    return model


def train_privately(corpus: answers.Corpus, size: Row, base: str, folder: Path) -> None:
    """Writes the federation's run to `folder / "run"`, and its merged model to `folder / "model"`."""
    folder.mkdir(parents=True, exist_ok=True)
    corpus.training.head(size.texts).to_csv(folder / "train.csv", index=False)
    corpus.validation.head(PLAIN_BATCH).to_csv(folder / "test.csv", index=False)
    settings = {
        "agencies": [f"a{index}" for index in range(AGENCIES)],
        "partition.test": str(folder.resolve() / "test.csv"),
        # The job holds out nothing for its own evaluation, so that it trains on the same texts as the pooled model.
        "evaluation": None,
        "training.rounds": round(size.passes * size.texts / PRIVATE_BATCH),
        "privacy.sampling_rate": PRIVATE_BATCH / size.texts,
        "training.optimiser": "adam",
        "training.momentum": 0.5,
        "training.learning_rate": size.rate,
        "training.final_learning_rate": size.rate / 3,
        "model.lora.alpha": 2.0 * RANK,
    }
    tuned = tributary.tune(
        folder / "train.csv", base, target="answer", prompt=answers.PROMPT, context=answers.CONTEXT, epsilon=8,
        delta=1e-5, rank=RANK, seed=1, settings=settings, out=folder / "run", progress=False,
    )
    assert isinstance(tuned, tributary.Tuned)
    tuned.save(folder / "model", merged=True)


def ratio_interval(differences: Any, records: list[answers.Record]) -> list[float]:
    """The 95 % interval of a ratio of perplexities, from each record's difference in nats, by the delta method."""
    tokens = numpy.array([len(record.answer) for record in records])
    mean = differences.sum() / tokens.sum()
    error = numpy.linalg.norm(differences - mean * tokens) / tokens.sum()
    return [round(float(numpy.exp(mean + side * 1.96 * error)), 3) for side in (-1, 1)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    answers.add_corpus_arguments(parser)
    parser.add_argument("rows", type=row, nargs="+")
    parser.add_argument("--validation", action="store_true", help="score the validation texts, in order to choose settings")
    parser.add_argument("--out", type=Path, help="a folder that keeps the private runs, for use by later commands")
    options = parser.parse_args()
    tokenizer = transformers.AutoTokenizer.from_pretrained(options.base)
    corpus = answers.read_corpus(options, tokenizer)
    if max(each.texts for each in options.rows) > len(corpus.training):
        parser.error(f"the corpus has only {len(corpus.training)} texts for training")
    scored = answers.tokenize(corpus.validation if options.validation else corpus.held_out, tokenizer)

    def load(name: Any = options.base) -> Any:
        return transformers.AutoModelForCausalLM.from_pretrained(name, dtype=torch.float32)

    first_losses = None
    for each in options.rows:
        found: dict[str, Any] = each._asdict()
        if each.kind == "private":
            with tempfile.TemporaryDirectory() as temporary:
                folder = (options.out or Path(temporary)) / f"{options.corpus}-{each.texts}-{each.passes}-{each.rate}"
                folder /= options.base.replace("/", "--")
                if not (folder / "model").exists():
                    train_privately(corpus, each, options.base, folder)
                found["epsilon"] = json.loads((folder / "run/summary.json").read_text(encoding="utf-8"))["epsilon"]
                model = load(folder / "model")
        elif each.kind == "plain":
            model = train_plainly(load(), answers.tokenize(corpus.training.head(each.texts), tokenizer), each.passes, each.rate)
        else:
            model = load()
        with torch.no_grad():
            losses = numpy.array([answers.summed_loss(model.eval(), [record]).item() for record in scored])
        if first_losses is None:
            first_losses = losses
        else:
            found["ratio_to_first"] = ratio_interval(losses - first_losses, scored)
        print(json.dumps(found | answers.evaluate(model, scored)), flush=True)


if __name__ == "__main__":
    main()
