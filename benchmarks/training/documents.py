"""Measures what each site gains from a shared model of whole documents, with the defaults of `tune` at epsilon 8.

    python benchmarks/training/documents.py CORPUS.csv --out FOLDER

The corpus has shuffled rows with the columns site, text and split (train, validation or test). A text is one privacy unit, and
has one paragraph per line. Each site runs `adapt` twice: from the shared model, and at strength 0, which is training alone.
transformers scores all models on the same pages, whole and without the paragraphs that a site's template repeats.
FOLDER keeps every finished model and its scores, so a repeated command continues with the next model.
The script needs the package with its extra `transformers`.
"""

from __future__ import annotations

import argparse
import functools
import hashlib
import json
import math
import re
import shutil
import statistics
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import pandas
import plain_peft
import transformers
import tributary
from joining import remember

#: A phrase of this many words belongs to a site's template if this many of its training pages have it.
PHRASE_WORDS = 8
TEMPLATE_PAGES = 5
#: The most pages of one site that validate its local training.
VALIDATION_PAGES = 16
WHOLE, WITHOUT_TEMPLATE = "Whole pages", "Without template paragraphs"

#: A model's perplexity at each site that has text to score.
Perplexities = dict[str, float]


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
        whole = {site: pages_of(scored, site)[: options.scored] for site in self.sizes}
        prose = {site: remove_template(pages, pages_of(self.train, site)) for site, pages in whole.items()}
        self.pages = {WHOLE: whole, WITHOUT_TEMPLATE: prose}

    def _check_folder(self) -> None:
        """Refuses a folder whose models come from another corpus or other training options."""
        self.folder.mkdir(parents=True, exist_ok=True)
        given = {name: getattr(self.options, name) for name in ("base", "tune", "local_passes")}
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
        train, validation = pages_of(self.train, site), pages_of(self.validation, site)[:VALIDATION_PAGES]
        options = {"passes": self.options.local_passes, "strength": 0 if kind == "alone" else None}

        def adapt(out: Path) -> None:
            # The command's own scores are not used. Without test texts, it would hold out training pages for them.
            test = self.pages[WHOLE][site][:2]
            tributary.adapt(self.shared(), train, validation=validation, test=test, alone=False, out=out, **options)

        return self._train_once(f"{kind}-{site}", adapt)

    def _train_once(self, name: str, train: Callable[[Path], None]) -> Path:
        """Returns a model's folder. An interrupted training begins again."""
        out: Path = self.folder / name

        def train_anew() -> None:
            shutil.rmtree(out, ignore_errors=True)
            train(out)

        remember(self.folder, f"{name}-trained", train_anew)
        return out

    def scores(self, adapter: Path | None) -> dict[str, Perplexities]:
        """A model's perplexities on both forms of the pages. Without an adapter, they are those of the base."""
        name = f"{adapter.name if adapter else 'base'}-{self.options.split}-{self.options.scored}-{self.options.window}"
        scores: dict[str, Perplexities] = remember(self.folder, name, lambda: self._score(plain_peft.load(self.options.base, adapter)))
        return scores

    def _score(self, model: Any) -> dict[str, Perplexities]:
        @functools.cache
        def score_page(page: str) -> Any:
            tokens, size = [*self.tokenizer(page)["input_ids"], self.tokenizer.eos_token_id], self.options.window
            windows = (plain_peft.Record([tokens[start - 1]], tokens[start : start + size]) for start in range(1, len(tokens), size))
            return sum(plain_peft.score(model, [window])[0] for window in windows)

        def perplexity(pages: Sequence[str]) -> float:
            scores = [score_page(page) for page in pages]
            return math.exp(sum(nats for nats, _, _ in scores) / sum(tokens for _, tokens, _ in scores))

        return {form: {site: perplexity(pages) for site, pages in sites.items() if pages} for form, sites in self.pages.items()}


def pages_of(table: pandas.DataFrame, site: str) -> list[str]:
    """A site's texts."""
    return list(table[table["site"] == site]["text"])


def split_phrases(text: str) -> set[tuple[str, ...]]:
    """Every run of `PHRASE_WORDS` words within a paragraph, and every shorter paragraph."""
    paragraphs = [tuple(line.split()) for line in text.splitlines() if line.strip()]
    return {words[start : start + PHRASE_WORDS] for words in paragraphs for start in range(max(1, len(words) - PHRASE_WORDS + 1))}


def remove_template(pages: Iterable[str], training_pages: Iterable[str]) -> list[str]:
    """Removes each paragraph in which most phrases are the template's. Equality would miss one that names the page's subject."""
    counts = Counter(phrase for page in training_pages for phrase in split_phrases(page))

    def is_template(paragraph: str) -> bool:
        phrases = split_phrases(paragraph)
        return 2 * sum(counts[phrase] >= TEMPLATE_PAGES for phrase in phrases) > len(phrases)

    def shorten(page: str) -> str:
        paragraphs = re.findall(r"[^\n]+\n*", page)
        return "".join(paragraph for paragraph in paragraphs if not is_template(paragraph)).strip()

    return [page for page in map(shorten, pages) if page]


def on_own(model: Perplexities, site: str) -> float:
    """The perplexity on a site's pages, or NaN if it was not measured."""
    return model.get(site, math.nan)


def on_others(model: Perplexities, site: str) -> float:
    """The geometric mean of the other sites' perplexities, so that the largest site does not dominate."""
    others = [value for name, value in model.items() if name != site]
    return statistics.geometric_mean(others) if others else math.nan


def print_tables(comparison: Comparison, models: dict[str, Perplexities]) -> None:
    """Prints every site's perplexities and the main ratios in Markdown."""
    print("| site | training pages | own: base | alone | shared | adapted | others': base | alone | shared | adapted |")
    print("|---" * 10 + "|")
    for site, size in comparison.sizes.items():
        names = ("base", f"alone-{site}", "shared", f"adapted-{site}")
        values = [measure(models.get(name, {}), site) for measure in (on_own, on_others) for name in names]
        print(f"| {site} | {size:,} |", " | ".join("-" if math.isnan(value) else f"{value:.1f}" for value in values), "|")
    site, shared = comparison.median_site, models["shared"]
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
    parser.add_argument("--local-passes", type=float, help="the most passes of a local training")
    parser.add_argument("--split", choices=["test", "validation"], default="test", help="score validation pages to choose settings")
    parser.add_argument("--scored", type=int, default=16, help="the most scored pages of one site")
    parser.add_argument("--window", type=int, default=1024, help="the tokens that are scored together")
    options = parser.parse_args()
    comparison = Comparison(options)
    scores = {"base": comparison.scores(None), "shared": comparison.scores(comparison.shared())}
    for site in [comparison.median_site, *(reversed(comparison.sizes) if options.local is None else options.local)]:
        for kind in ("alone", "adapted"):
            scores[f"{kind}-{site}"] = comparison.scores(comparison.local(kind, site))
    for form, sites in comparison.pages.items():
        pages = [page for pages in sites.values() for page in pages]
        print(f"\n{form}: {len(pages)} {options.split} pages with {sum(len(page.split()) for page in pages):,} words\n")
        print_tables(comparison, {name: forms[form] for name, forms in scores.items()})


if __name__ == "__main__":
    main()
