"""Measures whether joining pays: the defaults of `tune` and `adapt` at epsilon 8, against an agency that trains alone.

    python benchmarks/training/joining.py CORPUS.csv --sites similar --context 48 --out FOLDER

The corpus has the columns site, prompt, answer and split (train, validation or test). With `--sites similar`, its texts are
dealt out to ten agencies, of which the first is scored. With `--sites natural`, every site is an agency, and is scored on
its own test texts and on those of the others. transformers scores all models on the same texts. FOLDER keeps each result, so
a repeated command continues, and other options need another folder.
The script needs the package with its extra `transformers`.
"""

from __future__ import annotations

import argparse
import functools
import json
import math
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pandas
import plain_peft
import thinned_trainer
import torch
import transformers
import tributary

AGENCIES = 10
#: The most validation texts of one agency.
VALIDATION_TEXTS = 200


class Comparison:
    """The models of one corpus and base."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.folder = options, options.out.resolve()
        self.folder.mkdir(parents=True, exist_ok=True)
        self.tokenizer = transformers.AutoTokenizer.from_pretrained(options.base)
        table = self._fitting_texts(pandas.read_csv(options.corpus, keep_default_na=False))
        self.train, self.validation, self.test = (table[table["split"] == name] for name in ("train", "validation", "test"))
        self.train = self.train.head(options.texts)
        if options.sites == "similar":
            self.train = self.train.assign(site=[f"a{place % AGENCIES}" for place in range(len(self.train))])
            self.validation, self.test = (part.assign(site="a0") for part in (self.validation, self.test))
        self.test = self.test.groupby("site").head(options.scored // self.test["site"].nunique())

    def _fitting_texts(self, table: pandas.DataFrame) -> pandas.DataFrame:
        """Leaves out the texts that exceed the context, after cutting the answers if asked to, so that no program truncates."""
        if self.options.cut:
            kept = [answer[:-1][: max(1, self.options.context - len(prompt) - 1)] for prompt, answer in self.tokenize(table)]
            table = table.assign(answer=[text.strip() for text in self.tokenizer.batch_decode(kept)])
        return table[[record.length <= self.options.context for record in self.tokenize(table)]]

    def tokenize(self, table: pandas.DataFrame) -> list[plain_peft.Record]:
        """Tokenizes as the job does, in which the space after the prompt belongs to the answer."""
        prompts, answers = (self.tokenizer(texts.tolist())["input_ids"] for texts in (table["prompt"] + ":", " " + table["answer"]))
        return [plain_peft.Record(prompt, [*answer, self.tokenizer.eos_token_id]) for prompt, answer in zip(prompts, answers)]

    def own_texts(self, site: str) -> tuple[pandas.DataFrame, pandas.DataFrame, pandas.DataFrame]:
        """A site's training, validation and test texts."""
        train, validation, test = (part[part["site"] == site] for part in (self.train, self.validation, self.test))
        return train, validation.head(VALIDATION_TEXTS), test

    def scores(self, name: str, model: Callable[[], Any]) -> torch.Tensor:
        """A model's scores for each test text."""
        return torch.tensor(remember(self.folder, name, lambda: plain_peft.score(model(), self.tokenize(self.test)).tolist()))

    def shared(self) -> Any:
        """Runs the federation, in which only the agencies and the simulator's own test texts are set."""
        self.train.to_csv(self.folder / "train.csv", index=False)
        self.validation.head(32).to_csv(self.folder / "curve.csv", index=False)
        tune = functools.partial(
            tributary.tune, self.folder / "train.csv", self.options.base, target="answer", prompt="{prompt}: ", site="site", epsilon=8,
            context=self.options.context, seed=1, settings={"partition.test": str(self.folder / "curve.csv")}, out=self.folder / "shared",
        )
        if self.options.screen:
            with thinned_trainer.installed(self.options.screen):
                tune(trainer="transformers")
        else:
            tune()
        return plain_peft.load(self.options.base, self.folder / "shared")

    def adapted(self, site: str) -> Any:
        """Adapts the shared model at a site."""
        train, validation, test = self.own_texts(site)
        folder = self.folder / f"adapted-{site}"
        tributary.adapt(self.folder / "shared", train, validation=validation, test=test, alone=self.options.sites == "similar", out=folder)
        return plain_peft.load(self.options.base, folder)

    def alone(self, site: str) -> Any:
        """Trains with plain PEFT at a site, with the settings that are best at the scored site of median size."""
        sites = self.sites()
        train, validation, _ = self.own_texts(sites[len(sites) // 2])
        search = functools.partial(plain_peft.search, self.options.base, self.tokenize(train), self.tokenize(validation))
        settings = plain_peft.Settings(*remember(self.folder, "settings", search))
        return plain_peft.train(self.options.base, self.tokenize(self.own_texts(site)[0]), settings)

    def sites(self) -> list[str]:
        """The scored sites, smallest first."""
        return [site for site in self.train["site"].value_counts(ascending=True).index if site in set(self.test["site"])]


def remember(folder: Path, name: str, compute: Callable[[], Any]) -> Any:
    """Computes a result, unless the folder has it."""
    path = folder / f"{name}.json"
    if not path.exists():
        path.write_text(json.dumps(compute()), encoding="utf-8")
    return json.loads(path.read_bytes())


def describe(scores: torch.Tensor, alone: torch.Tensor) -> str:
    """The perplexity, the share of right tokens, and the ratio to alone with its 95 % interval by the delta method."""
    nats, tokens, right = scores.sum(0).tolist()
    differences = scores[:, 0] - alone[:, 0]
    mean = float(differences.sum()) / tokens
    error = float((differences - mean * scores[:, 1]).norm()) / tokens
    ratio, low, high = (math.exp(mean + side * 1.96 * error) for side in (0, -1, 1))
    return f"perplexity {math.exp(nats / tokens):7.2f}  right {100 * right / tokens:4.1f} %  ratio {ratio:.3f} ({low:.3f} to {high:.3f})"


def main() -> None:
    """Prints a line for each site, set of test texts and model."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("corpus", type=Path)
    parser.add_argument("--sites", choices=["similar", "natural"], required=True)
    parser.add_argument("--out", type=Path, required=True)
    parser.add_argument("--base", default="EleutherAI/pythia-14m")
    parser.add_argument("--texts", type=int, default=10_000, help="the training texts of all agencies")
    parser.add_argument("--scored", type=int, default=900, help="the most test texts, in equal shares for the sites")
    parser.add_argument("--context", type=int, default=32, help="longer texts are left out")
    parser.add_argument("--cut", action="store_true", help="cut the answers to the context instead")
    parser.add_argument("--screen", type=float, metavar="SHARE", help="estimate each round's sum from this share of its gradients")
    comparison = Comparison(parser.parse_args())
    torch.set_num_threads(1)
    shared = comparison.scores("shared", comparison.shared)
    base = comparison.scores("base", lambda: plain_peft.load(comparison.options.base))
    for site in comparison.sites():
        alone = comparison.scores(f"alone-{site}", functools.partial(comparison.alone, site))
        adapted = comparison.scores(f"adapted-{site}", functools.partial(comparison.adapted, site))
        is_own = torch.tensor((comparison.test["site"] == site).tolist())
        for texts, chosen in (("own", is_own), ("others'", ~is_own)):
            if chosen.any():
                print(f"{site}, with {len(comparison.own_texts(site)[0])} training texts, on {int(chosen.sum())} {texts} test texts")
                for name, scores in (("base", base), ("alone", alone), ("shared", shared), ("adapted", adapted)):
                    print(f"  {name:8} {describe(scores[chosen], alone[chosen])}", flush=True)


if __name__ == "__main__":
    main()
