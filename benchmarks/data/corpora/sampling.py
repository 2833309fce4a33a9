"""The cleaning and sampling that the corpora share. Changing a seed or the order of the steps changes the published samples."""

from __future__ import annotations

import pandas

SEED = 7
#: A site of a coded corpus needs this many training texts.
MIN_TRAINING_TEXTS = 50


def collapse(text: str) -> str:
    """Replaces each run of white space by one blank, and trims the ends."""
    return " ".join(text.split())


def keep_distinct_texts(table: pandas.DataFrame) -> pandas.DataFrame:
    """Omits the rows whose `text` is empty, or repeats an earlier one apart from case and white space."""
    texts = table["text"].fillna("").astype(str).map(collapse)
    return table.assign(text=texts)[(texts != "") & ~texts.map(str.lower).duplicated()]


def shuffle(table: pandas.DataFrame, seed: int = SEED) -> pandas.DataFrame:
    return table.sample(frac=1, random_state=seed).reset_index(drop=True)


def split_coded_texts(table: pandas.DataFrame, validation: int, test: int | None) -> pandas.DataFrame:
    """Makes a corpus from shuffled rows with the flags `is_training` and `is_held_out`.

    Small sites are omitted. The first held-out rows are for validation, and the next ones, or all others, for testing.
    """
    table = table[table.groupby("site")["is_training"].transform("sum") >= MIN_TRAINING_TEXTS]
    held_out = table.index[table["is_held_out"]]
    splits = {"train": table.index[table["is_training"]], "validation": held_out[:validation], "test": held_out[validation:][:test]}
    return keep_splits(table[["site", "text", "label"]], splits)


def keep_splits(table: pandas.DataFrame, splits: dict[str, pandas.Index[int]]) -> pandas.DataFrame:
    """Adds the column `split`, and omits the rows that belong to none."""
    names = pandas.concat([pandas.Series(name, rows) for name, rows in splits.items()])
    return table.assign(split=names).dropna(subset="split")
