"""Compares training alone with scikit-learn's tuned regression on the same features: ``python test_alone.py``."""

import tempfile
import unittest
import warnings

import numpy
import pandas
import tributary
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.metrics import get_scorer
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

    def test_a_small_table_gets_the_regression_and_numbers_do_too(self) -> None:
        draw = numpy.random.default_rng(1)
        table = pandas.DataFrame(draw.normal(size=(OWN_ROWS + TEST_ROWS, 8)), columns=list("abcdefgh"))
        amount = table.to_numpy() @ numpy.linspace(0.5, 0, 8) + draw.normal(size=len(table))
        for target, name, reference, measure in [
            (amount, "linear regression", LinearRegression(), get_scorer("r2")),
            ((amount > 1).astype(int), "logistic regression", LogisticRegression(), get_scorer("roc_auc")),
        ]:
            with self.subTest(name):
                own, test = table.assign(y=target)[:OWN_ROWS], table.assign(y=target)[OWN_ROWS:]
                model = tributary.fit(own, "y", epsilon=None, rounds=2, progress=False, no_comparisons=True)
                with warnings.catch_warnings():
                    # Some test values are beyond the bounds of the training rows.
                    warnings.simplefilter("ignore")
                    report = model.compare(own, test=test)
                expected = measure(reference.fit(table[:OWN_ROWS], own["y"]), table[OWN_ROWS:], test["y"])
                self.assertEqual((report["alone_model"], report["verdict"]), (name, "worse"))
                self.assertAlmostEqual(report["alone"]["score"], expected, delta=0.01)

    def test_a_simulated_site_learns_its_own_rare_codes(self) -> None:
        common = ["nurse", "clerk", "cook"] * 12
        jobs = [(site, job) for site in "abc" for job in common + [f"trade {site}{number}" for number in range(6)] * 2]
        names = sorted({job for _, job in jobs})
        rows = [{"site": site, "code": job, "vector": numpy.eye(len(names))[names.index(job)]} for site, job in jobs]
        train = pandas.DataFrame(rows).sample(frac=1, random_state=1)
        with tempfile.TemporaryDirectory() as folder, warnings.catch_warnings():
            warnings.simplefilter("ignore")
            train.to_parquet(f"{folder}/test.parquet")
            test = {"partition.test": f"{folder}/test.parquet", "partition.test_share": None}
            run = tributary.fit(train, "code", site="site", epsilon=8, rounds=20, seed=1, settings=test, progress=False).run
        self.assertEqual(len(run.classes), 3)
        self.assertEqual(list(run.gains["accuracy_alone"]), [1, 1, 1])
        self.assertEqual(list(run.gains["verdict"]), ["worse"] * 3)

    def test_copied_test_records_are_not_trained_on(self) -> None:
        own = embeddings(2, 0.2)[:OWN_ROWS]
        model = tributary.fit(own, "label", epsilon=None, rounds=2, progress=False, no_comparisons=True)
        with self.assertWarnsRegex(Warning, "60 test records are also in the training table"):
            self.assertEqual(model.compare(own, test=own[:60])["records"]["training"], OWN_ROWS - 60)
        with self.assertRaisesRegex(tributary.SimulationError, "no record is left for training"):
            model.compare(own, test=own)


if __name__ == "__main__":
    unittest.main()
