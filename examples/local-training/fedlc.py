"""FedLC (Zhang et al. 2022), which calibrates the logits by each agency's label counts, against FedAvg."""

import torch
import tributary
from matplotlib import pyplot
from numpy import ndarray
from sklearn.datasets import load_digits

Arrays = dict[str, ndarray]


class FedLC:
    def __init__(self, tau: float = 1.0) -> None:
        self.tau = tau

    def train(self, model: Arrays, records: Arrays, state: dict, context: tributary.Context) -> dict[str, torch.Tensor]:
        x, y = torch.tensor(records["x"]), torch.tensor(records["y"]).long()
        margins = self.tau * torch.bincount(y, minlength=10).clamp(min=1e-8) ** -0.25
        module = context.build_module(model)
        optimiser = torch.optim.SGD(module.parameters(), lr=0.3)
        for _ in range(5):
            for batch in torch.randperm(len(y)).split(32):
                optimiser.zero_grad()
                torch.nn.functional.cross_entropy(module(x[batch]) - margins, y[batch]).backward()
                optimiser.step()
        return dict(module.state_dict())


def network() -> torch.nn.Module:
    return torch.nn.Sequential(torch.nn.Linear(64, 32), torch.nn.ReLU(), torch.nn.Linear(32, 10))


x, y = load_digits(return_X_y=True)
results = tributary.sweep(
    table=x / 16, target=y, model=network, agencies=20, partition="shards", epsilon=None, rounds=20, seeds=3,
    algorithm="fedavg", strategy={"built-in": None, "FedLC": FedLC(), "tau 0": FedLC(tau=0)},
)
print(results.table[["label", "accuracy", "accuracy_low", "accuracy_high"]].round(3))
results.plot("round")
pyplot.savefig("fedlc.png")
