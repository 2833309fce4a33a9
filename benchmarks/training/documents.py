"""Measures what each site gains from a shared model of whole documents, with the defaults of `tune` at epsilon 8.

    python benchmarks/training/documents.py CORPUS.csv --out FOLDER

The corpus has shuffled rows with the columns site, text and split (train, validation or test). A text is one privacy unit, and
has one paragraph per line. Each site runs `adapt` twice: from the shared model, and at strength 0, which is training alone.
transformers scores all models on the same pages, once on all tokens and once on those outside the paragraphs that a site's
template repeats.
FOLDER keeps every finished model and its scores, so a repeated command continues with the next model.
The script needs the package with its extra `transformers`.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import math
import re
import shutil
import statistics
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pandas
import peft
import torch
import transformers
import tributary
from joining import remember

#: A phrase of this many words belongs to a site's template if this many of its training pages have it.
PHRASE_WORDS = 8
TEMPLATE_PAGES = 5
#: A site's local training is validated on its first pages that reach this many words, and on at least this many pages.
VALIDATION_WORDS = 5000
VALIDATION_PAGES = 2
#: The tokens of the vocabulary whose logits are computed at a time.
VOCABULARY_AT_ONCE = 256
WHOLE, WITHOUT_TEMPLATE, ACCURACY = "Perplexity", "Perplexity without template paragraphs", "Next token right, in %"

#: A model's value of one metric at each site that has text to score.
Scores = dict[str, float]


class Window(NamedTuple):
    """The tokens that a model reads, the token after each, and whether that one is outside the site's template."""

    tokens: torch.Tensor
    targets: torch.Tensor
    is_prose: torch.Tensor


class Comparison:
    """The models of one corpus and base."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.folder = options, options.out.resolve()
        table = pandas.read_csv(options.corpus, keep_default_na=False, dtype=str)
        self.train, self.validation, scored = (table[table["split"] == name] for name in ("train", "validation", options.split))
        #: The training pages of each site, largest first.
        self.sizes = dict(Counter(self.train["site"]).most_common())
        self.median_site = list(self.sizes)[len(self.sizes) // 2]
        complete = set(self.sizes) & set(self.validation["site"]) & set(scored["site"])
        if lacking := {*self.sizes, *(options.local or [])} - complete:
            raise SystemExit(f"every site needs pages in each split, but these lack some: {', '.join(sorted(lacking))}")
        self._check_folder()
        self.tokenizer = transformers.AutoTokenizer.from_pretrained(options.base)
        self.pages = {site: pages_of(scored, site)[: options.scored] for site in self.sizes}
        self.windows = {site: list(self._split_windows(site)) for site in self.sizes}

    def _split_windows(self, site: str) -> Iterator[Window]:
        counts = Counter(phrase for page in pages_of(self.train, site) for phrase in split_phrases(page))
        for page in self.pages[site]:
            encoded, marks = self.tokenizer(page, return_offsets_mapping=True), mark_prose(page, counts)
            tokens = torch.tensor([*encoded["input_ids"], self.tokenizer.eos_token_id])
            is_prose = torch.tensor([*(marks[end - 1] for _, end in encoded["offset_mapping"]), marks[-1]])
            columns = (tokens[:-1], tokens[1:], is_prose[1:])
            yield from map(Window._make, zip(*(column.split(self.options.window) for column in columns)))

    def _check_folder(self) -> None:
        """Refuses a folder whose models come from another corpus or other training options."""
        self.folder.mkdir(parents=True, exist_ok=True)
        given = {name: getattr(self.options, name) for name in ("base", "tune")}
        given["corpus"] = hashlib.sha256(self.options.corpus.read_bytes()).hexdigest()
        stored = remember(self.folder, "options", lambda: given)
        if stored != given:
            raise SystemExit(f"{self.folder} has the models for {stored}: give another --out")

    def shared(self) -> Path:
        """Runs the federation. One validation page per site serves as the simulator's own test table."""
        train, curve = self.folder / "train.csv", self.folder / "curve.csv"

        def tune(out: Path) -> None:
            self.train[["site", "text"]].to_csv(train, index=False)
            self.validation.groupby("site").head(1)[["site", "text"]].to_csv(curve, index=False)
            options = {"epsilon": 8, "seed": 1, **self.options.tune}
            settings = {"partition.test": str(curve), **options.pop("settings", {})}
            tributary.tune(train, self.options.base, site="site", settings=settings, out=out, **options)

        return self._train_once("shared", tune)

    def local(self, kind: str, site: str) -> Path:
        """Trains a site's model "alone" or "adapted"."""
        train, validation = pages_of(self.train, site), pages_of(self.validation, site)
        while len(validation) > VALIDATION_PAGES and count_words(validation[:-1]) >= VALIDATION_WORDS:
            validation.pop()
        options: dict[str, Any] = {"passes": self.max_passes(site), "strength": 0 if kind == "alone" else None}

        def adapt(out: Path) -> None:
            # The command's own scores are not used. Without test texts, it would hold out training pages for them.
            test = [page[:200] for page in self.pages[site][:2]]
            tributary.adapt(self.shared(), train, validation=validation, test=test, alone=False, out=out, **options)

        return self._train_once(f"{kind}-{site}-{self.max_passes(site):g}", adapt)

    def max_passes(self, site: str) -> float:
        """The limit on a site's local training."""
        passes: float = self.options.local_passes
        if site != self.median_site:
            passes = min(passes, self.options.local_words / count_words(pages_of(self.train, site)))
        return passes

    def _train_once(self, name: str, train: Callable[[Path], None]) -> Path:
        """Returns a model's folder. An interrupted training begins again."""
        out: Path = self.folder / name

        def train_anew() -> None:
            shutil.rmtree(out, ignore_errors=True)
            train(out)

        remember(self.folder, f"{name}-trained", train_anew)
        return out

    def scores(self, adapter: Path | None) -> dict[str, Scores]:
        """A model's scores by metric. Without an adapter, they are those of the base."""
        name = f"{adapter.name if adapter else 'base'}-{self.options.split}-{self.options.scored}-{self.options.window}"
        scores: dict[str, Scores] = remember(self.folder, name, lambda: self._score(adapter))
        return scores

    def _score(self, adapter: Path | None) -> dict[str, Scores]:
        model = transformers.AutoModelForCausalLM.from_pretrained(self.options.base, dtype=torch.float32)
        if adapter:
            model = peft.PeftModel.from_pretrained(model, str(adapter)).merge_and_unload()
        scores: dict[str, Scores] = {WHOLE: {}, WITHOUT_TEMPLATE: {}, ACCURACY: {}}
        for site, windows in self.windows.items():
            with torch.no_grad():
                nats, is_right = torch.cat([score_tokens(model, window) for window in windows], dim=1)
            scores[WHOLE][site], scores[ACCURACY][site] = math.exp(nats.mean()), 100 * float(is_right.mean())
            prose = nats[torch.cat([window.is_prose for window in windows])]
            if len(prose):
                scores[WITHOUT_TEMPLATE][site] = math.exp(prose.mean())
        return scores


def score_tokens(model: Any, window: Window) -> torch.Tensor:
    """Returns ``[2, tokens]``: each target's nats, and whether the model ranks it first."""
    states = model.get_decoder()(input_ids=window.tokens[None], use_cache=False).last_hidden_state[0]
    maxima, totals, wanted = [], [], torch.zeros(len(states))
    for index, weight in enumerate(model.get_output_embeddings().weight.split(VOCABULARY_AT_ONCE)):
        logits, is_here = states @ weight.T, window.targets // VOCABULARY_AT_ONCE == index
        wanted[is_here] = logits[is_here, window.targets[is_here] % VOCABULARY_AT_ONCE]
        maxima.append(logits.amax(dim=1))
        totals.append(maxima[-1] + logits.sub_(maxima[-1][:, None]).exp_().sum(dim=1).log())
    return torch.stack([torch.stack(totals).logsumexp(dim=0) - wanted, torch.stack(maxima).amax(dim=0) == wanted])


def count_words(pages: list[str]) -> int:
    """The words of all these pages."""
    return sum(len(page.split()) for page in pages)


def pages_of(table: pandas.DataFrame, site: str) -> list[str]:
    """A site's texts."""
    return list(table[table["site"] == site]["text"])


def split_phrases(text: str) -> set[tuple[str, ...]]:
    """Every run of `PHRASE_WORDS` words within a paragraph, and every shorter paragraph."""
    paragraphs = [tuple(line.split()) for line in text.splitlines() if line.strip()]
    return {words[start : start + PHRASE_WORDS] for words in paragraphs for start in range(max(1, len(words) - PHRASE_WORDS + 1))}


def mark_prose(page: str, counts: Counter[tuple[str, ...]]) -> list[bool]:
    """Whether each character is outside the template, given the number of training pages that have each phrase.

    A paragraph is the template's if most of its phrases are. Equality would miss one that names the page's subject.
    """
    marks: list[bool] = []
    for paragraph in re.findall(r"[^\n]*\n*", page):
        phrases = split_phrases(paragraph)
        marks += [2 * sum(counts[phrase] >= TEMPLATE_PAGES for phrase in phrases) <= len(phrases)] * len(paragraph)
    return marks


def on_own(model: Scores, site: str) -> float:
    """The score on a site's pages, or NaN if it was not measured."""
    return model.get(site, math.nan)


def on_others(model: Scores, site: str) -> float:
    """The geometric mean of the other sites' scores, so that the largest site does not dominate."""
    others = [value for name, value in model.items() if name != site]
    return math.pow(math.prod(others), 1 / len(others)) if others else math.nan


def print_sites(comparison: Comparison, models: dict[str, Scores]) -> None:
    """Prints every site's scores in Markdown."""
    print("| site | training pages | own: base | alone | shared | adapted | others': base | alone | shared | adapted |")
    print("|---" * 10 + "|")
    for site, size in comparison.sizes.items():
        names = ("base", f"alone-{site}", "shared", f"adapted-{site}")
        values = [measure(models.get(name, {}), site) for measure in (on_own, on_others) for name in names]
        print(f"| {site} | {size:,} |", " | ".join("-" if math.isnan(value) else f"{value:.1f}" for value in values), "|")


def print_ratios(site: str, models: dict[str, Scores]) -> None:
    """Prints the main ratios of perplexities in Markdown. `site` is the one of median size."""
    shared = models["shared"]
    alone, adapted = models[f"alone-{site}"], models[f"adapted-{site}"]
    to_base = [shared[name] / base for name, base in models["base"].items()] or [math.nan]
    print("\n| perplexity | ratio |\n|---|---|")
    print(f"| shared ÷ base, median site | {statistics.median(to_base):.3f} |")
    print(f"| shared ÷ base, worst site | {max(to_base):.3f} |")
    print(f"| shared ÷ {site} alone, on others' pages | {on_others(shared, site) / on_others(alone, site):.3f} |")
    print(f"| adapted ÷ {site} alone, on its own pages | {on_own(adapted, site) / on_own(alone, site):.3f} |")


def main() -> None:
    """Trains and scores the models that the folder lacks, and prints the tables."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("corpus", type=Path)
    parser.add_argument("--out", type=Path, required=True)
    parser.add_argument("--base", default="EleutherAI/pythia-14m")
    parser.add_argument("--tune", type=json.loads, default={}, metavar="JSON", help='arguments of tune, such as {"passes": 2}')
    parser.add_argument("--local", nargs="*", metavar="SITE", help="train locally only at these sites and at that of median size")
    parser.add_argument("--local-passes", type=float, default=10, help="the most passes of a local training")
    parser.add_argument("--local-words", type=float, default=math.inf, help="the most words that it reads, except at the median site")
    parser.add_argument("--split", choices=["test", "validation"], default="test", help="score validation pages to choose settings")
    parser.add_argument("--scored", type=int, default=8, help="the most scored pages of one site")
    parser.add_argument("--window", type=int, default=1024, help="the tokens that are scored together")
    options = parser.parse_args()
    torch.set_flush_denormal(True)
    comparison = Comparison(options)
    scores = {"base": comparison.scores(None), "shared": comparison.scores(comparison.shared())}
    for site in [comparison.median_site, *(reversed(comparison.sizes) if options.local is None else options.local)]:
        for kind in ("alone", "adapted"):
            scores[f"{kind}-{site}"] = comparison.scores(comparison.local(kind, site))
    is_prose = torch.cat([window.is_prose for windows in comparison.windows.values() for window in windows])
    pages = sum(map(len, comparison.pages.values()))
    print(f"{pages} {options.split} pages with {len(is_prose):,} tokens, of which {int(is_prose.sum()):,} are outside templates")
    for metric in scores["base"]:
        print(f"\n{metric}\n")
        models = {name: metrics[metric] for name, metrics in scores.items()}
        print_sites(comparison, models)
        if metric != ACCURACY:
            print_ratios(comparison.median_site, models)


if __name__ == "__main__":
    main()
