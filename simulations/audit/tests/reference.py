"""Writes `reference.csv`, lower bounds on epsilon from one run, with SciPy's distributions and root finder.

    pip install scipy
    python simulations/audit/tests/reference.py
"""

import csv
import pathlib

import numpy as np
from scipy import optimize, special, stats

SIGNIFICANCE = 0.05
# The bound for Gaussian mechanisms is converted to an epsilon at this delta.
GAUSSIAN_DELTA = 1e-5
# Canaries, guesses, correct guesses and delta.
CASES = [
    (80, 80, 52, 0),
    (80, 80, 70, 0),
    (600, 600, 380, 0),
    (600, 60, 57, 0),
    (600, 150, 140, 1e-5),
    (600, 600, 450, 1e-5),
    (2000, 40, 40, 1e-5),
    (4000, 400, 385, 1e-5),
    (12000, 900, 880, 1e-6),
    (300, 25, 25, 1e-6),
]


def general_bound(canaries, guesses, correct, delta):
    """Steinke, Nasr and Jagielski (2023), theorem 5.2."""

    def p_value(epsilon):
        right = stats.binom(guesses, special.expit(epsilon))
        widths = np.arange(1, correct + 1)
        windows = right.cdf(correct - 1) - right.cdf(correct - widths - 1)
        return right.sf(correct - 1) + 2 * canaries * delta * np.max(windows / widths)

    return optimize.brentq(lambda epsilon: p_value(epsilon) - SIGNIFICANCE, 0, 10)


def gaussian_bound(canaries, guesses, correct):
    """Mahloujifar, Melis and Chaudhuri (2024), algorithm 3, converted to epsilon by Balle and Wang (2018), theorem 8."""

    def excess(mu):
        right, wrong = SIGNIFICANCE * correct / canaries, SIGNIFICANCE * (guesses - correct) / canaries
        for count in reversed(range(correct)):
            larger = max(wrong, special.ndtr(special.ndtri(min(right, 1)) - mu))
            right, wrong = right + count / (guesses - count) * (larger - wrong), larger
        return right + wrong - guesses / canaries

    mu = optimize.bisect(excess, 1e-6, 10)

    def delta(epsilon):
        return special.ndtr(mu / 2 - epsilon / mu) - np.exp(epsilon) * special.ndtr(-mu / 2 - epsilon / mu)

    return optimize.brentq(lambda epsilon: delta(epsilon) - GAUSSIAN_DELTA, 0, 50)


def main():
    with pathlib.Path(__file__).with_suffix(".csv").open("w", newline="") as file:
        table = csv.writer(file, lineterminator="\n")
        table.writerow(["canaries", "guesses", "correct", "delta", "significance", "epsilon", "gaussian_epsilon"])
        for case in CASES:
            bounds = [general_bound(*case), gaussian_bound(*case[:3])]
            table.writerow([*case, SIGNIFICANCE, *(f"{bound:.6f}" for bound in bounds)])


if __name__ == "__main__":
    main()
