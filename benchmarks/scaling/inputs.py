"""Generates short texts with classes, pictures, their codebooks and a random encoder. It needs no package."""

from __future__ import annotations

import itertools
import json
import random
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path

from simulations import base

CUES = {
    "fall": ["ladder", "roof", "stairs", "ice", "slipped", "tripped"],
    "burn": ["steam", "oven", "flame", "acid", "hot", "boiling"],
    "cut": ["knife", "blade", "glass", "saw", "sharp", "wire"],
    "strain": ["lifting", "heavy", "pulled", "twisted", "carrying", "load"],
}
CLASSES = list(CUES)
ALL_CUES = [word for words in CUES.values() for word in words]

# The probability that a cue is drawn from its text's class, and not from all classes. No classifier is always right.
CUE_FIDELITY = 0.7

# A text ends with its serial number in this base, so that no two texts of a site have the same tokens.
# MiniLM's vocabulary has one token for each of these numbers.
RADIX = 250

LABEL_CODEBOOK = f"columns.label.category.values = {json.dumps(CLASSES)}\n"
TEXT_CODEBOOK = LABEL_CODEBOOK + "columns.text.characters = 40\n"

# A text and its class.
Record = tuple[str, str]


def generate_texts(site: str, count: int, start: int = 0) -> Iterator[Record]:
    """Yields distinct texts of five words, numbered from `start`. Each site has its own frequencies of the classes."""
    weights = random.Random(site).sample(range(1, len(CLASSES) + 1), len(CLASSES))
    labels = [label for label, weight in zip(CLASSES, weights, strict=True) for _ in range(weight)]
    generator = random.Random(f"{site} {start}")

    def draw_cue(label: str) -> str:
        return generator.choice(CUES[label] if generator.random() < CUE_FIDELITY else ALL_CUES)

    for number in range(start, start + count):
        label = generator.choice(labels)
        serial = f"{number // RADIX**2} {number // RADIX % RADIX} {number % RADIX}"
        yield f"{draw_cue(label)} {draw_cue(label)} {serial}", label


def change_texts(site: str, count: int, changed: int) -> Iterator[Record]:
    """Yields a site's texts without the first `changed`, and then as many new ones. Every text thus changes its row."""
    yield from itertools.islice(generate_texts(site, count), changed, None)
    yield from generate_texts(site, changed, start=count)


def write_table(path: Path, records: Iterable[Record]) -> None:
    """Replaces a CSV file atomically."""
    partial = path.with_suffix(".partial")
    with partial.open("w") as file:
        file.write("text,label\n")
        file.writelines(f"{text},{label}\n" for text, label in records)
    partial.replace(path)


def write_files(folder: Path, records: Iterable[Record]) -> None:
    """Writes one file per text, in a subfolder per class."""
    for label in CLASSES:
        (folder / label).mkdir(parents=True, exist_ok=True)
    for number, (text, label) in enumerate(records):
        (folder / f"{label}/{number}.txt").write_text(text)


def write_pictures(folder: Path, count: int) -> None:
    """Writes PNG files of 8 by 8 random pixels, which a node enlarges to the codebook's size."""
    side, generator = 8, random.Random(folder.name)
    header = b"IHDR" + 2 * side.to_bytes(4) + bytes([8, 2, 0, 0, 0])
    for label in CLASSES:
        (folder / label).mkdir(parents=True, exist_ok=True)
    for number, label in zip(range(count), itertools.cycle(CLASSES)):
        scanlines = b"".join(b"\0" + generator.randbytes(3 * side) for _ in range(side))
        with (folder / f"{label}/{number}.png").open("wb") as file:
            file.write(b"\x89PNG\r\n\x1a\n")
            for chunk in (header, b"IDAT" + zlib.compress(scanlines), b"IEND"):
                file.write((len(chunk) - 4).to_bytes(4) + chunk + zlib.crc32(chunk).to_bytes(4))


def write_encoder(folder: Path, width: int = 8) -> Path:
    """Writes a BERT model of one random block, whose tokens are the words of the generated texts."""
    words = ["[UNK]", "[CLS]", "[SEP]", *CLASSES, *ALL_CUES, *map(str, range(RADIX))]
    sizes = {"hidden_size": width, "intermediate_size": width, "num_hidden_layers": 1, "vocab_size": len(words)}
    base.write(folder, base.CONFIG | sizes)
    tokenizer = {
        "pre_tokenizer": {"type": "WhitespaceSplit"},
        "post_processor": {"type": "BertProcessing", "cls": ["[CLS]", 1], "sep": ["[SEP]", 2]},
        "model": {"type": "WordLevel", "unk_token": "[UNK]", "vocab": {word: at for at, word in enumerate(words)}},
    }
    (folder / "tokenizer.json").write_text(json.dumps(tokenizer))
    return folder
