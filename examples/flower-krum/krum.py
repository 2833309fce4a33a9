"""Flower's implementation of Krum (Blanchard et al. 2017) and FedAvg under two poisoning attacks."""

import tributary
from flwr.server.strategy.aggregate import aggregate_krum
from matplotlib import pyplot
from numpy import ndarray
from sklearn.datasets import load_digits

Arrays = dict[str, ndarray]


class Krum:
    def aggregate(self, updates: list[Arrays], counts: list[int]) -> Arrays:
        results = [(list(update.values()), count) for update, count in zip(updates, counts, strict=True)]
        return dict(zip(updates[0], aggregate_krum(results, num_malicious=4, to_keep=0), strict=True))


attacks = {
    "no attack": [],
    "flipped signs": [{"kind": "flip-signs", "share": 0.2, "factor": 4}],
    "flipped labels, scaled": [{"kind": "flip-labels", "share": 0.2}, {"kind": "scale", "share": 0.2}],
}
x, y = load_digits(return_X_y=True)
results = tributary.sweep(
    table=x / 16, target=y, agencies=20,
    algorithm="fedavg", strategy=[None, Krum()], local_epochs=2, epsilon=None, rounds=20, seeds=3,
    vary=[{"name": name, "attacks": [attack]} for name, attack in attacks.items()],
)
table = results.table
print(table[["label", "accuracy", "accuracy_low", "accuracy_high"]].round(3))
figure, ax = pyplot.subplots(figsize=(7, 3), layout="constrained")
ax.barh(table["label"], table["accuracy"], xerr=table["accuracy_high"] - table["accuracy"], color=["C0", "C1"])
ax.set(xlabel="test accuracy, with its 95 % confidence interval", xlim=(0, 1))
ax.invert_yaxis()
figure.savefig("krum.png")
