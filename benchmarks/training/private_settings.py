"""Compares settings of private fine-tuning cheaply, by imitating a federation of ten agencies.

    python benchmarks/training/private_settings.py remarks rounds=32,rate=0.02 rounds=32,frozen_a=1

The ratio of noise to batch size predicts the loss of private training (McKenna et al. 2025, "Scaling laws for
differentially private language models"). Each step therefore computes only `--computed` clipped gradients, and adds the
noise that the mean of a whole batch would carry. The extra sampling error makes large batches look worse than they are.
`epsilon=inf` keeps the clipping and drops the noise. The scores are those of the validation texts, which `gains.py` does
not report. Needs torch, transformers, pandas and dp-accounting.
"""

from __future__ import annotations

import argparse
import dataclasses
import functools
import json
import math
import random
from typing import Any

import answers
import dp_accounting
import torch
import transformers

DELTA = 1e-5
# Ten agencies add noise, and the noise of any eight must meet epsilon, so the sum has 10/8 of the required variance.
SURPLUS_NOISE = math.sqrt(10 / 8)


@dataclasses.dataclass(frozen=True)
class Settings:
    """Fine-tuning settings. `records` determines only the noise, so it may exceed the size of the corpus."""

    records: int = 8_000
    rounds: int = 32
    batch: int = 256
    rate: float = 0.01
    last_rate_share: float = 1 / 3
    momentum: float = 0.5
    rank: int = 1
    frozen_a: int = 0
    epsilon: float = 8.0

    @classmethod
    def from_text(cls, text: str) -> Settings:
        """Reads `name=value,name=value`."""
        pairs = dict(pair.split("=") for pair in text.split(",") if pair)
        return cls(**{name: type(getattr(cls, name))(value) for name, value in pairs.items()})


@functools.cache
def noise_multiplier(rounds: int, sampling_rate: float, epsilon: float) -> float:
    """The smallest multiplier that meets `epsilon` with Poisson sampling."""
    if math.isinf(epsilon):
        return 0.0

    def event(multiplier: float) -> Any:
        sampled = dp_accounting.PoissonSampledDpEvent(sampling_rate, dp_accounting.GaussianDpEvent(multiplier))
        return dp_accounting.SelfComposedDpEvent(sampled, rounds)

    accountant = functools.partial(dp_accounting.pld.PLDAccountant, value_discretization_interval=0.01)
    interval = dp_accounting.ExplicitBracketInterval(0.3, 10.0)
    return float(dp_accounting.calibrate_dp_mechanism(accountant, event, epsilon, DELTA, interval, tol=0.005))


class Adapter:
    """LoRA on one linear layer. Each record of a batch gets a copy of A and B, so that it has its own gradient."""

    def __init__(self, layer: Any, settings: Settings) -> None:
        # GPT-2 stores its linear layers transposed.
        outputs, inputs = layer.weight.shape if isinstance(layer, torch.nn.Linear) else layer.weight.T.shape
        a = (2 * torch.rand(settings.rank, inputs) - 1) / math.sqrt(inputs)
        self.matrices = [a.requires_grad_(not settings.frozen_a), torch.zeros(outputs, settings.rank).requires_grad_()]
        self.copies: list[torch.Tensor] = []
        layer.register_forward_hook(self._add)

    def _add(self, _: Any, inputs: tuple[torch.Tensor], output: torch.Tensor) -> torch.Tensor:
        a, b = self.copies = [matrix.expand(len(output), -1, -1) for matrix in self.matrices]
        # The default scale: alpha is twice the rank.
        return torch.baddbmm(output, inputs[0] @ a.mT, b.mT, alpha=2.0)


def tune(model: Any, records: list[answers.Record], settings: Settings, multiplier: float, computed: int) -> None:
    """Adam on the noisy mean of normalised gradients, as a job with a small clip norm does."""
    torch.manual_seed(1)
    layers = [layer for layer in model.get_decoder().modules() if isinstance(layer, (torch.nn.Linear, transformers.Conv1D))]
    adapters = [Adapter(layer, settings) for layer in layers]
    trained = [matrix for adapter in adapters for matrix in adapter.matrices if matrix.requires_grad]
    optimiser = torch.optim.Adam(trained, betas=(settings.momentum, 0.99), eps=1e-12)
    deviation, draw = SURPLUS_NOISE * multiplier / settings.batch, random.Random(1)
    for step in range(settings.rounds):
        progress = step / max(settings.rounds - 1, 1)
        optimiser.param_groups[0]["lr"] = settings.rate * (1 - progress * (1 - settings.last_rate_share))
        means = [deviation * torch.randn_like(matrix) for matrix in trained]
        for group in answers.by_length(draw.sample(records, computed)):
            loss = answers.summed_loss(model, group)
            gradients = torch.autograd.grad(loss, [copy for each in adapters for copy in each.copies if copy.requires_grad])
            norms = torch.cat([gradient.flatten(1) for gradient in gradients], dim=1).norm(dim=1)
            for mean, gradient in zip(means, gradients):
                mean += (gradient / norms[:, None, None]).sum(dim=0) / computed
        for matrix, mean in zip(trained, means):
            matrix.grad = mean
        optimiser.step()


def main() -> None:
    """Prints one JSON line for each combination of settings on the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    answers.add_corpus_arguments(parser)
    parser.add_argument("settings", nargs="+")
    parser.add_argument("--computed", type=int, default=16, help="gradients that each step computes")
    args = parser.parse_args()
    torch.set_num_threads(1)
    tokenizer = transformers.AutoTokenizer.from_pretrained(args.base)
    corpus = answers.read_corpus(args, tokenizer)
    training, validation = (answers.tokenize(table, tokenizer) for table in (corpus.training, corpus.validation))
    for text in args.settings:
        settings = Settings.from_text(text)
        multiplier = noise_multiplier(settings.rounds, settings.batch / settings.records, settings.epsilon)
        model = transformers.AutoModelForCausalLM.from_pretrained(args.base, dtype=torch.float32).requires_grad_(False)
        tune(model, training[: settings.records], settings, multiplier, args.computed)
        print(json.dumps({"settings": text, "z": round(multiplier, 2), **answers.evaluate(model, validation)}), flush=True)


if __name__ == "__main__":
    main()
