"""Trains and scores the models that ``narratives.py`` compares. A folder keeps each result, so that a repeated command continues."""

from __future__ import annotations

import dataclasses
import functools
import math
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pandas
import plain_peft
import transformers
import tributary
from joining import remember

from narrative_study import curator

AGENCIES = 5
VALIDATION_TEXTS = 200
#: The default context of a job on short texts. The few longer narratives are left out, so that all programs read the same tokens.
CONTEXT = 256
#: The rank of a job's adapters on these bases, which training without noise gets too.
RANK = 32
#: Training without noise is tuned on these numbers of texts, and takes the settings of the nearest.
SEARCHED_SIZES = (50, 150, 400)


@functools.cache
def read_corpus(corpus: Path, base: str) -> pandas.DataFrame:
    """Returns the rows of a corpus, with the tokens of each text as ``record``. As in a job, no model predicts a first token."""
    table, tokenizer = pandas.read_csv(corpus, keep_default_na=False), transformers.AutoTokenizer.from_pretrained(base)
    table = table[table["split"] != "extra"]
    tokens = tokenizer(table["text"].tolist())["input_ids"]
    records = [plain_peft.Record(text[:1], [*text[1:], tokenizer.eos_token_id]) for text in tokens]
    return table.assign(record=pandas.Series(records, table.index))[[record.length <= CONTEXT for record in records]]


@dataclasses.dataclass(frozen=True)
class Consortium:
    """The agencies that hold some texts of a corpus, and tune one base."""

    corpus: Path
    base: str
    #: The number of training texts.
    size: int
    #: Whether the corpus's own sites hold the texts. Otherwise five agencies share them equally.
    has_real_sites: bool
    #: The most test texts of five equal agencies. Real sites are scored on all of theirs.
    scored: int
    out: Path

    @property
    def name(self) -> str:
        return self.corpus.name.split(".")[0]

    @property
    def folder(self) -> Path:
        folder = self.out / f"{self.name}-{Path(self.base).name}-{self.size}{'-sites' * self.has_real_sites}"
        folder.mkdir(parents=True, exist_ok=True)
        return folder

    def texts(self, split: str, site: str | None = None) -> pandas.DataFrame:
        table = read_corpus(self.corpus, self.base)
        limits = {"train": self.size, "validation": VALIDATION_TEXTS, "test": None if self.has_real_sites else self.scored}
        table = table[table["split"] == split].iloc[: limits[split]]
        if not self.has_real_sites:
            table = table.assign(site=[f"a{place % AGENCIES}" for place in range(len(table))])
        return table if site is None else table[table["site"] == site]

    def records(self, split: str, site: str | None = None) -> list[plain_peft.Record]:
        return list(self.texts(split, site)["record"])

    def count_sites(self) -> dict[str, int]:
        """Returns the training texts of each site that has test texts, largest first."""
        counts, scored = self.texts("train")["site"].value_counts(), set(self.texts("test")["site"])
        return {str(site): int(count) for site, count in sorted(counts.items(), key=lambda item: (-item[1], item[0])) if site in scored}

    def score_base(self) -> None:
        self._score("base", lambda: plain_peft.load(self.base))

    def train_shared(self) -> None:
        """Simulates the job with its default settings."""
        self._score("shared", self._simulate)

    def train_alone(self) -> None:
        for site, count in self.count_sites().items():
            self._score(f"alone-{site}", functools.partial(plain_peft.train, self.base, self.records("train", site), self._search(count)), site)

    def train_pooled(self) -> None:
        records = self.records("train")
        self._score("pooled", lambda: plain_peft.train(self.base, records, self._search(len(records))))

    def train_adapted(self) -> None:
        """Trains the shared adapters further at each site, with settings that are tuned at the site of median size."""
        sites, shared = list(self.count_sites()), self.folder / "shared"
        median = self.records("train", sites[len(sites) // 2])
        search = functools.partial(plain_peft.search, self.base, median, self.records("validation"), RANK, shared)
        settings = plain_peft.Settings(*remember(self.folder, "settings-adapted", search))
        for site in sites:
            self._score(f"adapted-{site}", functools.partial(plain_peft.train, self.base, self.records("train", site), settings, shared), site)

    def score_texts(self, model: Any, site: str | None = None) -> Any:
        """Returns each test text's nats, tokens and rightly predicted tokens."""
        return plain_peft.score(model, self.records("test", site)).round(decimals=3).tolist()

    def _search(self, count: int) -> plain_peft.Settings:
        """Returns the settings for training on so many texts without noise. All consortia of a corpus share them."""
        size = min(SEARCHED_SIZES, key=lambda size: abs(math.log(size / count)))
        records = dataclasses.replace(self, size=size).records("train")
        search = functools.partial(plain_peft.search, self.base, records, self.records("validation"), RANK)
        return plain_peft.Settings(*remember(self.out, f"settings-{self.name}-{Path(self.base).name}-{size}", search))

    def _simulate(self) -> Any:
        shutil.rmtree(self.folder / "shared", ignore_errors=True)
        # With a test set of its own, the simulation leaves all training texts to the job.
        self.texts("train")[["site", "text"]].to_csv(self.folder / "train.csv", index=False)
        self.texts("validation")[["site", "text"]].head(8).to_csv(self.folder / "curve.csv", index=False)
        tuned = tributary.tune(
            self.folder / "train.csv", self.base, target="text", site="site", epsilon=curator.EPSILON, delta=curator.DELTA, seed=1,
            settings={"partition.test": str(self.folder / "curve.csv")}, out=self.folder / "shared", progress=False,
        )
        shutil.copy(tuned.job, self.folder / "job.toml")
        return plain_peft.load(self.base, self.folder / "shared")

    def _score(self, name: str, model: Callable[[], Any], site: str | None = None) -> None:
        remember(self.folder, name, lambda: self.score_texts(model(), site))
