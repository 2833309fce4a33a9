"""FedNova (Wang et al. 2020), which divides each agency's update by its number of steps."""

import torch
import tributary
from sklearn.datasets import load_digits


class FedNova:
    def __init__(self, batch_size: int = 32) -> None:
        self.batch_size, self.shared_values = batch_size, {"steps": 0.0}

    def train(self, model: dict, records: dict, state: dict, context: tributary.Context) -> dict:
        module, x, y = context.build_module(model), torch.tensor(records["x"]), torch.tensor(records["y"]).long()
        optimiser, batches = torch.optim.SGD(module.parameters(), lr=0.3), torch.randperm(len(y)).split(self.batch_size)
        for batch in batches:
            optimiser.zero_grad()
            torch.nn.functional.cross_entropy(module(x[batch]), y[batch]).backward()
            optimiser.step()
        changes = {name: tensor.numpy() - model[name] for name, tensor in module.state_dict().items()}
        return {name: model[name] + changes[name] / len(batches) for name in changes} | {"steps": len(batches)}

    def server_step(self, model: dict, update: dict) -> dict:
        mean_steps = model["steps"] + update["steps"]
        return {name: model[name] + mean_steps * update[name] for name in model} | {"steps": mean_steps}


x, y = load_digits(return_X_y=True)
results = tributary.sweep(table=x / 16, target=y, model=lambda: torch.nn.Linear(64, 10), strategy=FedNova(),
                          agencies=10, partition="dirichlet", alpha=0.3, epsilon=None, rounds=20)
print(results.table[["label", "accuracy", "accuracy_low", "accuracy_high"]].round(3))
