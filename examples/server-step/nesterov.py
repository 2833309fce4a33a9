"""Nesterov momentum at the server, the outer optimiser of DiLoCo (Douillard et al. 2023), against FedAvg."""

import tributary
from matplotlib import pyplot
from numpy import ndarray
from sklearn.datasets import load_digits
from torch import nn

Arrays = dict[str, ndarray]


class Nesterov:
    def __init__(self, learning_rate: float = 0.7, momentum: float = 0.9) -> None:
        self.learning_rate, self.momentum = learning_rate, momentum
        self.velocity: Arrays = {}

    def server_step(self, model: Arrays, update: Arrays) -> Arrays:
        for name in model:
            self.velocity[name] = self.momentum * self.velocity.get(name, 0) + update[name]
            model[name] += self.learning_rate * (update[name] + self.momentum * self.velocity[name])
        return model


def network() -> nn.Module:
    return nn.Sequential(nn.Linear(64, 32), nn.ReLU(), nn.Linear(32, 10))


x, y = load_digits(return_X_y=True)
results = tributary.sweep(
    table=x / 16, target=y, model=network, agencies=20, partition="dirichlet", alpha=0.5,
    algorithm="fedavg", strategy=[None, Nesterov()], local_epochs=1, epsilon=None, rounds=20, seeds=3,
)
print(results.table[["label", "accuracy", "accuracy_low", "accuracy_high"]].round(3))
results.plot("round")
pyplot.savefig("nesterov.png")
