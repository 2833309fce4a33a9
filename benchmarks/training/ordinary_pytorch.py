"""Trains three ordinary PyTorch models by FedAvg, with `tributary.fit` and with a plain loop, and prints a table in Markdown.

    python benchmarks/training/ordinary_pytorch.py [--records 4000] [--rounds 5] [--seeds 1] [--tasks resnet cox lora]

Each run has its own process, whose processor time includes its imports and the programs that it starts. Needs torchvision,
transformers and PEFT. All records are made up.
"""

from __future__ import annotations

import argparse
import contextlib
import copy
import json
import resource
import statistics
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.utils.data import DataLoader, Dataset, TensorDataset

AGENCIES, BATCH_SIZE, TEST_RECORDS = 4, 32, 500


@dataclass(frozen=True)
class Task:
    """A model with its records, which are inputs and targets."""

    build: Callable[[], nn.Module]
    x: Tensor
    y: Tensor
    loss: Callable[[Tensor, Tensor], Tensor]
    learning_rate: float
    epochs: int = 1
    #: What changes a training record on every read.
    transform: Callable[[Tensor], Tensor] | None = None


class Transformed(Dataset[tuple[Tensor, Tensor]]):  # type: ignore[misc]
    def __init__(self, x: Tensor, y: Tensor, transform: Callable[[Tensor], Tensor]) -> None:
        self._x, self._y, self._transform = x, y, transform

    def __len__(self) -> int:
        return len(self._y)

    def __getitem__(self, at: int) -> tuple[Tensor, Tensor]:
        return self._transform(self._x[at]), self._y[at]


def resnet(count: int) -> Task:
    """ResNet-18 with batch normalisation, on noisy pictures of ten patterns with random crops."""
    import torchvision

    y, patterns = torch.randint(10, (count,)), functional.interpolate(torch.randn(10, 3, 4, 4), 32, mode="bilinear")
    x, crop = patterns[y] + 3 * torch.randn(count, 3, 32, 32), torchvision.transforms.RandomCrop(32, padding=4)
    return Task(lambda: torchvision.models.resnet18(num_classes=10), x, y, functional.cross_entropy, 0.02, transform=crop)


def cox(count: int) -> Task:
    """A perceptron with Cox's partial likelihood, on times without censoring."""

    def loss(risk: Tensor, time: Tensor) -> Tensor:
        return -(risk - torch.logsumexp(risk[None] + (time[None] >= time[:, None]).float().log(), 1)).mean()

    x = torch.randn(count, 39)
    time = torch.empty(count).exponential_() * (-x[:, 0] - x[:, 1] * x[:, 2]).exp()
    return Task(lambda: nn.Sequential(nn.Linear(39, 64), nn.ReLU(), nn.Linear(64, 1), nn.Flatten(0)), x, time, loss, 0.02, epochs=5)


def lora(count: int) -> Task:
    """LoRA on a small BERT with random weights, whose class is the half of the vocabulary that most tokens come from."""
    import peft
    import transformers

    class Classifier(nn.Module):  # type: ignore[misc]
        def __init__(self) -> None:
            super().__init__()
            sizes = {"vocab_size": 20, "hidden_size": 128, "num_hidden_layers": 2, "num_attention_heads": 2, "intermediate_size": 512}
            base = transformers.BertForSequenceClassification(transformers.BertConfig(**sizes, initializer_range=0.1))
            self.model = peft.get_peft_model(base, peft.LoraConfig(task_type="SEQ_CLS"))

        def forward(self, x: Tensor) -> Tensor:
            return self.model(input_ids=x).logits

    y = torch.randint(2, (count,))
    x = torch.randint(10, (count, 64)) + 10 * (torch.rand(count, 64) < 0.3 + 0.4 * y[:, None])
    return Task(Classifier, x, y, functional.cross_entropy, 0.02)


TASKS = {"resnet": resnet, "cox": cox, "lora": lora}


def train_plainly(task: Task, agencies: list[tuple[Tensor, Tensor]], rounds: int, seed: int) -> nn.Module:
    torch.manual_seed(seed)
    shared = task.build()
    datasets = [Transformed(x, y, task.transform) if task.transform else TensorDataset(x, y) for x, y in agencies]
    for _ in range(rounds):
        states = []
        for dataset in datasets:
            module = copy.deepcopy(shared).train()
            optimiser = torch.optim.SGD([each for each in module.parameters() if each.requires_grad], task.learning_rate)
            for _ in range(task.epochs):
                for x, y in DataLoader(dataset, BATCH_SIZE, shuffle=True):
                    optimiser.zero_grad()
                    task.loss(module(x), y).backward()
                    optimiser.step()
            states.append(module.state_dict())
        # The agencies have equal sizes.
        shared.load_state_dict({name: sum(state[name] for state in states) / len(states) for name in states[0]})
        # `fit` gives a learning curve too.
        with torch.no_grad():
            print(task.loss(shared.eval()(task.x[:TEST_RECORDS]), task.y[:TEST_RECORDS]).item())
    return shared


def train_with_tributary(task: Task, agencies: list[tuple[Tensor, Tensor]], rounds: int, seed: int) -> nn.Module:
    import tributary

    data = [Transformed(x, y, task.transform) if task.transform else (x, y) for x, y in agencies]
    training: dict[str, Any] = {"rounds": rounds, "local_epochs": task.epochs, "batch_size": BATCH_SIZE, "local_learning_rate": task.learning_rate}
    test = task.x[:TEST_RECORDS], task.y[:TEST_RECORDS]
    return tributary.fit(data, test=test, model=task.build, loss=task.loss, epsilon=None, seed=seed, progress=False, device="cpu", **training).module


def run_one(name: str, system: str, options: argparse.Namespace) -> dict[str, float]:
    """Trains in this process, and scores the model on the test records."""
    torch.set_num_threads(1)
    torch.manual_seed(0)
    task = TASKS[name](TEST_RECORDS + options.records)
    agencies = list(zip(task.x[TEST_RECORDS:].chunk(AGENCIES), task.y[TEST_RECORDS:].chunk(AGENCIES)))
    with contextlib.redirect_stdout(sys.stderr):
        module = (train_plainly if system == "plain" else train_with_tributary)(task, agencies, options.rounds, options.seed)
    with torch.no_grad():
        output, y = module(task.x[:TEST_RECORDS]), task.y[:TEST_RECORDS]
    # For times, a pair of records is right if the higher risk has the earlier event.
    right = output.argmax(1) == y if output.dim() > 1 else (output[:, None] > output)[y[:, None] < y]
    return {"loss": task.loss(output, y).item(), "right": right.float().mean().item()}


def measure(name: str, system: str, seed: int, options: argparse.Namespace) -> dict[str, float]:
    def seconds() -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    command = [sys.executable, __file__, f"--records={options.records}", f"--rounds={options.rounds}", f"--seed={seed}", "--one", name, system]
    before = seconds()
    figures = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    return {**figures, "seconds": seconds() - before}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--records", type=int, default=4000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--tasks", nargs="+", choices=TASKS, default=list(TASKS))
    parser.add_argument("--one", nargs=2, help=argparse.SUPPRESS)
    parser.add_argument("--seed", type=int, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.one:
        return print(json.dumps(run_one(options.one[0], options.one[1], options)))
    print("| model | test loss | accuracy or concordance | processor seconds | ratio |\n|---|---|---|---|---|")
    for name in options.tasks:
        runs = [[measure(name, system, seed, options) for seed in range(options.seeds)] for system in ("tributary", "plain")]
        loss, right, seconds = ([statistics.mean(run[figure] for run in own) for own in runs] for figure in ("loss", "right", "seconds"))
        print(f"| {name} | {loss[0]:.3f} / {loss[1]:.3f} | {right[0]:.3f} / {right[1]:.3f} | {seconds[0]:.1f} / {seconds[1]:.1f} | {seconds[0] / seconds[1]:.2f} |", flush=True)
    return None


if __name__ == "__main__":
    main()
