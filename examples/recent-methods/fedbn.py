"""FedBN (Li et al. 2021), whose batch normalisation stays at each agency, against FedAvg."""

import tributary
from sklearn.datasets import load_digits
from torch import nn


def network() -> nn.Module:
    return nn.Sequential(nn.Linear(64, 32), nn.BatchNorm1d(32), nn.ReLU(), nn.Linear(32, 10))


class FedBN:
    def __init__(self, module: nn.Module) -> None:
        self.local_tensors = [name for name, layer in module.named_modules() if isinstance(layer, nn.BatchNorm1d)]


# Each agency's scanner has its own contrast and brightness.
x, y = load_digits(return_X_y=True)
scans = [((x[at::4] / 16) * 3**at + at, y[at::4]) for at in range(4)]
results = tributary.sweep(
    table=[(inputs[:300], labels[:300]) for inputs, labels in scans],
    test=[(inputs[300:], labels[300:]) for inputs, labels in scans],
    model=network, algorithm="fedavg", strategy=[None, FedBN(network())], local_epochs=1, epsilon=None, rounds=10,
)
print(results.agency_scores.pivot(index="agency", columns="label", values="accuracy").round(2))
