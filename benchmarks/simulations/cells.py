"""What is trained: the same model, data and steps for every system.

Numbers alone; knows no system and no package.
"""

from __future__ import annotations

from dataclasses import dataclass

# One local epoch of plain SGD, at every agency of a round.
BATCH = 10
LEARNING_RATE = 0.1

# A private round clips each agency's update to this norm. The sum's noise has so many times that standard deviation.
CLIP_NORM = 0.3
NOISE_MULTIPLIER = 1.5

# Images: those of MNIST.
SIDE = 28
PIXELS = SIDE * SIDE
DIGITS = 10

# The perceptron's hidden layer, and the convolutional network: two blocks of a convolution, ReLU and pooling.
HIDDEN = 128
FILTERS = (16, 48)
KERNEL = 5
POOL = 2

# The frozen encoder. A token is a byte, and every text has as many as it reads.
CONTEXT = 48
TOKENS = 256
LAYERS = 2
WIDTH = 64
HEADS = 2
INNER = 256

# Its adapters, on every block.
RANK = 4
ALPHA = 8.0
TARGETS = ("query", "value")

# Rows that are trained on, of each kind, and tested on. A step with a text takes long.
TRAIN = 8_000
TEXTS = 2_000
TEST = 2_000


@dataclass(frozen=True)
class Cell:
    """A model in a federation, of which a cohort takes part in each round."""

    model: str
    agencies: int
    cohort: int
    #: Whether the rounds have agency-level (client-level) differential privacy.
    is_private: bool = False

    @property
    def name(self) -> str:
        """As the command line has it."""
        return f"{'private-' * self.is_private}{self.model}-{self.agencies}"

    @property
    def data(self) -> str:
        """What it learns from."""
        return "texts" if self.model == "adapters" else "images"


COHORTS = {10: 10, 100: 50, 1000: 50}
PLAIN_CELLS = [Cell(model, *sizes) for model in ("mlp", "cnn", "adapters") for sizes in COHORTS.items()]
# In Tributary, a private sum must include more than half of all agencies.
PRIVATE_CELL = Cell("mlp", 50, 50, is_private=True)
CELLS = {cell.name: cell for cell in [*PLAIN_CELLS, PRIVATE_CELL]}
