"""q-FFL (Li et al. 2020, q-FedSGD), which gives agencies with a higher loss more weight."""

import torch
import tributary
from sklearn.datasets import load_digits


class QFFL:
    def __init__(self, q: float, learning_rate: float = 2.0) -> None:
        self.q, self.rate, self.shared_values = q, learning_rate, {"curvature": 0.0}

    def train(self, model: dict, records: dict, state: dict, context: tributary.Context) -> dict:
        module, x, y = context.build_module(model), torch.tensor(records["x"]), torch.tensor(records["y"]).long()
        loss = torch.nn.functional.cross_entropy(module(x), y)
        loss.backward()
        gradients, weight = {name: each.grad.numpy() for name, each in module.named_parameters()}, loss.item() ** self.q
        squares = sum((gradient**2).sum() for gradient in gradients.values())
        curvature = weight * (self.q * squares / loss.item() + 1 / self.rate)
        return {name: model[name] - weight * gradients[name] for name in gradients} | {"curvature": curvature}

    def server_step(self, model: dict, update: dict) -> dict:
        curvature = model["curvature"] + update["curvature"]
        return {name: model[name] + update[name] / curvature for name in model} | {"curvature": curvature}


x, y = load_digits(return_X_y=True)
results = tributary.sweep(table=x / 16, target=y, site=y // 2, model=lambda: torch.nn.Linear(64, 10), sites=True,
                          strategy={"q 0": QFFL(0), "q 1": QFFL(1)}, epsilon=None, rounds=100)
print(results.agency_scores.pivot(index="agency", columns="label", values="accuracy").round(2))
