"""The geometric median (Pillutla et al. 2022) against FedAvg, when a fifth of the agencies send reversed updates."""

import numpy
import tributary
from matplotlib import pyplot
from sklearn.datasets import load_digits
from torch import nn

Arrays = dict[str, numpy.ndarray]


class GeometricMedian:
    def aggregate(self, updates: list[Arrays], counts: list[int]) -> Arrays:
        points = numpy.array([numpy.concatenate([array.ravel() for array in each.values()]) for each in updates])
        weights = numpy.array(counts, float)
        for _ in range(10):  # The smoothed Weiszfeld algorithm.
            median = numpy.average(points, axis=0, weights=weights)
            weights = counts / numpy.linalg.norm(points - median, axis=1).clip(min=1e-6)
        return {name: numpy.average([each[name] for each in updates], axis=0, weights=weights) for name in updates[0]}


def network() -> nn.Module:
    return nn.Sequential(nn.Linear(64, 32), nn.ReLU(), nn.Linear(32, 10))


x, y = load_digits(return_X_y=True)
results = tributary.sweep(
    table=x / 16, target=y, model=network, agencies=20,
    algorithm="fedavg", strategy=[None, GeometricMedian()], local_epochs=2, epsilon=None, rounds=20, seeds=3,
    settings={"attacks": [{"kind": "flip-signs", "share": 0.2, "factor": 4}]},
)
print(results.table[["label", "accuracy", "accuracy_low", "accuracy_high"]].round(3))
results.plot("round")
pyplot.savefig("geometric_median.png")
