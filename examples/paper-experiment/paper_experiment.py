"""FedAvg against FedProx, without privacy and with agency-level privacy, beside record-level DP-SGD."""
import tributary
from sklearn import datasets, model_selection
from torch import nn

x, y = datasets.load_digits(return_X_y=True)
x, x_test, y, y_test = model_selection.train_test_split(x / 16, y, test_size=0.2, random_state=0)
local = {"algorithm": ["fedavg", "fedprox"], "proximal_mu": 0.1, "local_epochs": 2}
no_privacy = {**local, "epsilon": None, "local_learning_rate": 1}
agency_level = {**local, "privacy_unit": "agency", "local_learning_rate": 0.3, "clip_norm": 0.3}
dp_sgd = {"algorithm": "fedsgd", "privacy_unit": "record", "learning_rate": 3, "clip_norm": 1, "sampling_rate": 1}
results = tributary.sweep(
    table=x, target=y, test=(x_test, y_test), agencies=20, partition="dirichlet", alpha=0.5,
    model=lambda: nn.Sequential(nn.Linear(64, 32), nn.ReLU(), nn.Linear(32, 10)),
    rounds=30, seeds=3, epsilon=[2, 8, 32], vary=[no_privacy, agency_level, dp_sgd],
)
print(results.table[["algorithm", "privacy_unit", "target", "accuracy", "accuracy_low", "accuracy_high"]].round(3))
results.plot("round", epsilons=[None, 8], file="rounds.png")
results.plot("epsilon", file="epsilon.png")
