"""Compares training alone with scikit-learn's tuned regression on the same features: ``python test_alone.py``."""

import unittest

import numpy
import pandas
import tributary
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import GridSearchCV, KFold
from sklearn.preprocessing import normalize
from threadpoolctl import threadpool_limits

OWN_ROWS, TEST_ROWS = 400, 4000


def embeddings(classes: int, signal: float) -> pandas.DataFrame:
    """Vectors like a text's: a large common part, directions of unequal variance, sparse words and unequal classes."""
    draw, rows = numpy.random.default_rng(1), OWN_ROWS + TEST_ROWS
    shares = 1 / numpy.arange(1, classes + 1)
    labels = draw.choice(classes, rows, p=shares / shares.sum())
    dense = 1 + (signal * draw.normal(size=(classes, 40))[labels] + draw.normal(size=(rows, 40))) / numpy.arange(1, 41) ** 0.5
    words = draw.random((rows, 60)) < draw.uniform(0, 0.08, (classes, 60))[labels]
    return pandas.DataFrame({"vector": list(normalize(numpy.c_[dense, words / 2])), "label": [f"c{label}" for label in labels]})


class Alone(unittest.TestCase):
    def test_a_linear_head_is_within_one_point_of_the_tuned_regression(self) -> None:
        for classes, signal in [(2, 0.2), (12, 0.3), (12, 0.6)]:
            with self.subTest(classes=classes, signal=signal), threadpool_limits(1):
                table = embeddings(classes, signal)
                own, test = table[:OWN_ROWS], table[OWN_ROWS:]
                model = tributary.fit(own, "label", epsilon=None, rounds=2, progress=False, no_comparisons=True)
                report = model.compare(own, test=test)
                search = GridSearchCV(LogisticRegression(max_iter=1000), {"C": numpy.logspace(0.5, 3, 6)}, cv=KFold(3))
                expected = search.fit(numpy.stack(own.vector), own.label).score(numpy.stack(test.vector), test.label)
                self.assertGreater(expected, test.label.value_counts(normalize=True).max() + 0.05)
                self.assertGreater(report["alone"]["classes"]["accuracy"], expected - 0.01)
                self.assertEqual(report["records"], {"training": OWN_ROWS, "test": TEST_ROWS})
                self.assertAlmostEqual(report["gain"], report["shared"]["score"] - report["alone"]["score"])

    def test_copied_test_records_are_not_trained_on(self) -> None:
        own = embeddings(2, 0.2)[:OWN_ROWS]
        model = tributary.fit(own, "label", epsilon=None, rounds=2, progress=False, no_comparisons=True)
        with self.assertWarnsRegex(Warning, "60 test records are also in the training table"):
            self.assertEqual(model.compare(own, test=own[:60])["records"]["training"], OWN_ROWS - 60)
        with self.assertRaisesRegex(tributary.SimulationError, "no record is left for training"):
            model.compare(own, test=own)


if __name__ == "__main__":
    unittest.main()
