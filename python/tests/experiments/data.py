"""Small made-up data sets, and a quiet ``fit``."""

import contextlib
import io
import warnings

import numpy
import tributary

SIZES = (15, 30, 45, 80, 130, 300)


def blobs(count, seed=0, classes=4):
    """Records with six inputs around one centre for each class."""
    random = numpy.random.default_rng(seed)
    y = random.integers(0, classes, count)
    centres = numpy.random.default_rng(99).normal(size=(classes, 6))
    return (centres[y] + random.normal(size=(count, 6))).clip(-4, 4).astype("float32"), y


def unequal_agencies():
    """One pair of inputs and labels for each of six agencies, whose inputs are shifted against each other."""
    parts = [blobs(size, seed) for seed, size in enumerate(SIZES)]
    return [(x + 0.2 * at, y) for at, (x, y) in enumerate(parts)]


@contextlib.contextmanager
def quiet():
    """Hides messages and warnings, and provides the messages."""
    with warnings.catch_warnings(), contextlib.redirect_stderr(io.StringIO()) as said:
        warnings.simplefilter("ignore")
        yield said


def fit(*data, **arguments):
    with quiet():
        return tributary.fit(*data, **{"epsilon": None, "rounds": 5, "no_comparisons": True, "progress": False, **arguments})


def sweep(*given, **arguments):
    with quiet():
        return tributary.sweep(*given, **{"seeds": 1, "progress": False, **arguments})


def largest_difference(model, other):
    return max(float(numpy.abs(model[name] - other[name]).max(initial=0)) for name in other)
