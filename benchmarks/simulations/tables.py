"""What is learned from: digits of MNIST or made-up ones, and made-up texts.

A row is a label and its values, a byte each. The rows of a table are shuffled, the same in every run. Needs no
package.
"""

from __future__ import annotations

import gzip
import random
from pathlib import Path

from .cells import CONTEXT, DIGITS, PIXELS, SIDE, TEST, TEXTS, TRAIN

IMAGES, LABELS = "t10k-images-idx3-ubyte.gz", "t10k-labels-idx1-ubyte.gz"

# Made-up digits: each is a pattern of squares with such a side, some of them so much brighter than others, and moved by
# a few pixels. The rest up to 255 is noise. A network learns them about as slowly as MNIST.
SQUARE = 4
BRIGHT = 80
MOVED = 2

COMMON = "a and are at for in is it of on our that the they this to was we were with".split()
SUBJECTS = [
    "cloud cold dry fog frost hail rain snow storm sun thaw wind".split(),
    "bank bill bond cash coin cost debt fund loan price tax wage".split(),
    "ball coach cup game goal match race run score swim team win".split(),
    "apple bean bread cake egg fish jam meat milk oven pie soup".split(),
]


class Unusable(Exception):
    """What is wrong with the files of a person."""


def read_mnist(folder: Path) -> list[bytes]:
    """The 10,000 images of MNIST's test set, of which most are trained on here."""
    parts = []
    for name, header in ((IMAGES, 16), (LABELS, 8)):
        try:
            with gzip.open(folder / name) as file:
                parts.append(file.read()[header:])
        except (OSError, EOFError) as error:
            raise Unusable(f"--mnist needs {name} in {folder}: {error}") from None
    pixels, labels = parts
    if len(labels) != TRAIN + TEST or len(pixels) != PIXELS * len(labels) or max(labels) >= DIGITS:
        raise Unusable(f"--mnist: {IMAGES} and {LABELS} in {folder} are not those of MNIST")
    return [labels[i : i + 1] + pixels[i * PIXELS : (i + 1) * PIXELS] for i in range(len(labels))]


def make_images(count: int = TRAIN + TEST) -> list[bytes]:
    """Images of ten random patterns under noise."""
    dice = random.Random(1)
    squares = SIDE // SQUARE
    moves = range(-MOVED, MOVED + 1)
    patterns = []
    for _ in range(DIGITS):
        levels = [[dice.choice((0, BRIGHT)) for _ in range(squares)] for _ in range(squares)]
        patterns.append([moved(levels, down, right) for down in moves for right in moves])
    noise = bytes(value * (255 - BRIGHT) // 255 for value in range(256))
    rows = []
    for number in range(count):
        label = number % DIGITS
        grains = dice.randbytes(PIXELS).translate(noise)
        rows.append(bytes([label, *map(int.__add__, dice.choice(patterns[label]), grains)]))
    return rows


def moved(levels: list[list[int]], down: int, right: int) -> list[int]:
    """A pattern's pixels. What leaves at an edge comes in at the other one."""
    rows = [levels[(y + down) % SIDE // SQUARE] for y in range(SIDE)]
    return [row[(x + right) % SIDE // SQUARE] for row in rows for x in range(SIDE)]


def make_texts() -> list[bytes]:
    """Texts about four subjects, each as long as the encoder reads."""
    dice = random.Random(2)
    rows = []
    for number in range(TEXTS + TEST):
        label = number % len(SUBJECTS)
        text = ""
        while len(text) < CONTEXT:
            text += dice.choice(SUBJECTS[label] if dice.random() < 0.6 else COMMON) + " "
        rows.append(bytes([label]) + f"{text[: CONTEXT - 1]}.".encode())
    return rows


def write(rows: list[bytes], folder: Path) -> None:
    """Leaves `train.bin` and `test.bin`."""
    rows = random.Random(0).sample(rows, len(rows))
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "train.bin").write_bytes(b"".join(rows[:-TEST]))
    (folder / "test.bin").write_bytes(b"".join(rows[-TEST:]))


def read(file: Path, width: int) -> list[bytes]:
    """The rows of a table with so many values beside the label."""
    content = file.read_bytes()
    return [content[at : at + 1 + width] for at in range(0, len(content), 1 + width)]
