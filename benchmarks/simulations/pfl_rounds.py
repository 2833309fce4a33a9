"""Rounds in pfl-research's simulated backend, in one process or, started by `torch.distributed.run`, in several.
Arguments as in `task.py`."""

from __future__ import annotations

import os
import time
from typing import Any

import numpy as np
import torch
from pfl.aggregate.simulate import SimulatedBackend
from pfl.algorithm.base import NNAlgorithmParams
from pfl.algorithm.federated_averaging import FederatedAveraging
from pfl.callback.base import TrainingProcessCallback
from pfl.data.dataset import Dataset
from pfl.data.federated_dataset import FederatedDataset
from pfl.data.sampling import get_user_sampler
from pfl.hyperparam.base import NNEvalHyperParams, NNTrainHyperParams
from pfl.metrics import Metrics, Weighted
from pfl.model.pytorch import PyTorchModel
from pfl.privacy import CentrallyAppliedPrivacyMechanism, GaussianMechanism
from torch import nn
from torch.nn import functional as F

from . import cells
from .task import arguments

# Its first round evaluates whatever is said, and is left out.
NEVER = 10**9


class Learner(nn.Module):
    """A model as pfl-research wants it."""

    def __init__(self, model: nn.Module) -> None:
        super().__init__()
        self.model = model

    def loss(self, values: torch.Tensor, labels: torch.Tensor) -> torch.Tensor:
        return F.cross_entropy(self.model(values), labels)

    @torch.no_grad()
    def metrics(self, values: torch.Tensor, labels: torch.Tensor) -> dict[str, Weighted]:
        return {"loss": Weighted(self.loss(values, labels).item() * len(labels), len(labels))}


class Clock(TrainingProcessCallback):
    """When each round ended."""

    def __init__(self) -> None:
        self.times: list[float] = []

    def on_train_begin(self, *, model: Any) -> Metrics:
        self.times.append(time.perf_counter())
        return Metrics()

    def after_central_iteration(
        self, aggregate_metrics: Metrics, model: Any, *, central_iteration: int
    ) -> tuple[bool, Metrics]:
        self.times.append(time.perf_counter())
        return False, Metrics()


def main() -> None:
    task = arguments()
    cell = task.cell
    agencies = [task.agency(number) for number in range(cell.agencies)]

    def shuffled(number: int) -> Dataset:
        values, labels = agencies[number]
        order = torch.randperm(len(labels))
        return Dataset((values[order], labels[order]), user_id=str(number))

    # All processes have to draw the same cohorts.
    np.random.seed(task.seed)
    learner = Learner(task.model())
    travels = [parameter for parameter in learner.parameters() if parameter.requires_grad]
    clock = Clock()
    mechanism = CentrallyAppliedPrivacyMechanism(GaussianMechanism(cells.CLIP_NORM, cells.NOISE_MULTIPLIER))
    FederatedAveraging().run(
        algorithm_params=NNAlgorithmParams(
            central_num_iterations=task.rounds,
            evaluation_frequency=NEVER,
            train_cohort_size=cell.cohort,
            val_cohort_size=None,
        ),
        backend=SimulatedBackend(
            training_data=FederatedDataset(shuffled, get_user_sampler("minimize_reuse", list(range(cell.agencies)))),
            val_data=None,
            postprocessors=[mechanism] if cell.is_private else [],
        ),
        model=PyTorchModel(learner, torch.optim.SGD, torch.optim.SGD(travels, lr=1.0)),
        model_train_params=NNTrainHyperParams(
            local_num_epochs=1, local_learning_rate=cells.LEARNING_RATE, local_batch_size=cells.BATCH
        ),
        model_eval_params=NNEvalHyperParams(local_batch_size=1000),
        callbacks=[clock],
        send_metrics_to_platform=False,
    )
    if os.environ.get("RANK", "0") == "0":
        rounds_s = [end - begin for begin, end in zip(clock.times, clock.times[1:])]
        task.finish(learner.model, rounds_s, "pfl", "torch")


if __name__ == "__main__":
    main()
