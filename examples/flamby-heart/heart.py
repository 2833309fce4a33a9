"""FLamby's Fed-Heart-Disease benchmark (Ogier du Terrail et al. 2022), with a score for each hospital."""

import pandas
import tributary
from sklearn.model_selection import train_test_split
from torch import nn, tensor
from torch.utils.data import TensorDataset

train, test = {}, {}
for hospital in ("cleveland", "hungarian", "switzerland", "va"):
    table = pandas.read_csv(f"processed.{hospital}.data", header=None, na_values="?")[[*range(10), 13]].dropna()
    kinds = {f"{column}={kind}": table[column] == kind for column, kind in [(2, 2), (2, 3), (2, 4), (6, 1), (6, 2)]}
    x, y = table.drop(columns=[2, 6, 13]).assign(**kinds).to_numpy("float32"), (table[[13]] > 0).to_numpy("float32")
    strata = y if min(y.sum(), (1 - y).sum()) > 2 else None
    x_train, x_test, y_train, y_test = train_test_split(x, y, train_size=0.66, random_state=43, stratify=strata)
    x_train, x_test = ((each - x_train.mean(0)) / (x_train.std(0, ddof=1) + 1e-9) for each in (x_train, x_test))
    train[hospital], test[hospital] = TensorDataset(tensor(x_train), tensor(y_train)), (x_test, y_test)

baseline = {"epochs": 50, "batch_size": 4, "learning_rate": 0.001, "optimiser": "adam"}
results = tributary.sweep(
    table=train, test=test, model=lambda: nn.Linear(13, 1), loss=nn.BCEWithLogitsLoss(), epsilon=None, seeds=5,
    algorithm=["fedavg", "fedprox", "scaffold"], rounds=15, local_steps=100, batch_size=4, local_learning_rate=0.001,
    compare={"pooled": baseline, "alone": baseline},
)
print(results.agency_scores.pivot(index="label", columns="agency", values="accuracy").round(3))
