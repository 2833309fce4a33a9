"""Compares settings of private fine-tuning cheaply, on the texts of `simulations/scenarios/tuning/private.toml`.

    python benchmarks/training/private_settings.py birds.csv "rounds=32,batch=512,rate=0.01" "rounds=32,batch=512,frozen_a=1"

The ratio of noise to batch size predicts the loss of private training (McKenna et al. 2025, "Scaling laws for
differentially private language models"). Each step therefore computes only `--computed` clipped gradients, and adds the
noise that the mean of a whole batch would carry. The extra sampling error makes large batches look worse than they are.
`epsilon=inf` keeps the clipping and drops the noise. The perplexity is that of 300 texts excluded from training; they
are not the scenario's held-out texts. Needs torch, transformers, pandas and dp-accounting.
"""

from __future__ import annotations

import argparse
import dataclasses
import functools
import json
import math
import random
from typing import Any

import dp_accounting
import pandas
import torch
import transformers

BASE = "distilbert/distilgpt2"
CONTEXT = 48
RECORDS = 16_295
DELTA = 1e-5
# Ten agencies add noise, and the noise of any eight must meet epsilon, so the sum has 10/8 of the required variance.
SURPLUS_NOISE = math.sqrt(10 / 8)
VALIDATION_RECORDS = 300

# The tokens of a prompt, and those of its answer.
Record = tuple[list[int], list[int]]


@dataclasses.dataclass(frozen=True)
class Settings:
    """Fine-tuning settings. Adapters go on linear layers whose names contain `maps`, in the last `blocks` blocks."""

    rounds: int = 32
    batch: int = 512
    rate: float = 0.01
    last_rate_share: float = 1 / 3
    momentum: float = 0.9
    rank: int = 1
    frozen_a: int = 0
    maps: str = ""
    blocks: int = 6
    epsilon: float = 7.3

    @classmethod
    def from_text(cls, text: str) -> Settings:
        """Reads `name=value,name=value`."""
        pairs = dict(pair.split("=") for pair in text.split(",") if pair)
        return cls(**{name: type(getattr(cls, name))(value) for name, value in pairs.items()})


@functools.cache
def noise_multiplier(rounds: int, batch: int, epsilon: float) -> float:
    """The smallest multiplier that meets `epsilon` with Poisson sampling."""
    if math.isinf(epsilon):
        return 0.0

    def event(multiplier: float) -> Any:
        sampled = dp_accounting.PoissonSampledDpEvent(batch / RECORDS, dp_accounting.GaussianDpEvent(multiplier))
        return dp_accounting.SelfComposedDpEvent(sampled, rounds)

    accountant = functools.partial(dp_accounting.pld.PLDAccountant, value_discretization_interval=0.01)
    interval = dp_accounting.ExplicitBracketInterval(0.3, 10.0)
    return float(dp_accounting.calibrate_dp_mechanism(accountant, event, epsilon, DELTA, interval, tol=0.005))


class AdaptedModel:
    """distilgpt2 in bfloat16, with one copy of the adapters per record so that a batch gives per-record gradients."""

    def __init__(self) -> None:
        self.model: Any = transformers.AutoModelForCausalLM.from_pretrained(BASE, dtype=torch.bfloat16).eval()
        self.model.requires_grad_(False)
        self.maps = {name: module for name, module in self.model.named_modules() if hasattr(module, "nf")}
        self.adapters: dict[str, tuple[torch.Tensor, torch.Tensor]] = {}
        for name, module in self.maps.items():
            module.register_forward_hook(functools.partial(self._add_adapter, name))

    def _add_adapter(self, name: str, _: Any, inputs: tuple[torch.Tensor], output: torch.Tensor) -> torch.Tensor:
        if name not in self.adapters:
            return output
        a, b = self.adapters[name]
        # The default scale: alpha is twice the rank.
        return torch.baddbmm(output, inputs[0] @ a.bfloat16().mT, b.bfloat16().mT, alpha=2.0)

    def nats(self, records: list[Record], adapters: dict[str, list[torch.Tensor]]) -> tuple[torch.Tensor, list[Any]]:
        """The summed cross-entropy of the answers, and the per-record copies of the trained matrices."""
        self.adapters = {}
        for name, matrices in adapters.items():
            a, b = (m.detach().expand(len(records), -1, -1).clone().requires_grad_(m.requires_grad) for m in matrices)
            self.adapters[name] = (a, b)
        length = max(len(prompt) + len(answer) for prompt, answer in records)
        tokens = torch.tensor([(prompt + answer + [0] * length)[:length] for prompt, answer in records])
        labels = torch.tensor([([-1] * len(prompt) + answer + [-1] * length)[1:length] for prompt, answer in records])
        hidden = self.model.transformer(input_ids=tokens[:, :-1], use_cache=False).last_hidden_state
        logits = self.model.lm_head(hidden[labels >= 0]).float()
        loss = torch.nn.functional.cross_entropy(logits, labels[labels >= 0], reduction="sum")
        return loss, [copy for pair in self.adapters.values() for copy in pair if copy.requires_grad]


def by_length(records: list[Record], size: int) -> list[list[Record]]:
    """Batches of up to `size` records with similar token counts, which need little padding."""
    ordered = sorted(records, key=lambda record: len(record[0]) + len(record[1]))
    return [ordered[start:start + size] for start in range(0, len(ordered), size)]


def perplexity(model: AdaptedModel, records: list[Record], adapters: dict[str, list[torch.Tensor]]) -> float:
    """The perplexity of the answers' tokens."""
    with torch.no_grad():
        nats = sum(model.nats(group, adapters)[0].item() for group in by_length(records, 16))
    return math.exp(nats / sum(len(answer) for _, answer in records))


def tune(model: AdaptedModel, records: list[Record], settings: Settings, computed: int) -> dict[str, list[torch.Tensor]]:
    """Adam on the noisy mean of normalised gradients, as a job with a small clip norm does."""
    torch.manual_seed(1)
    adapters = {}
    for name, module in model.maps.items():
        if settings.maps in name and int(name.split(".")[2]) >= 6 - settings.blocks:
            inputs, outputs = module.weight.shape
            a = (2 * torch.rand(settings.rank, inputs) - 1) / math.sqrt(inputs)
            adapters[name] = [a.requires_grad_(not settings.frozen_a), torch.zeros(outputs, settings.rank).requires_grad_()]
    trained = [matrix for pair in adapters.values() for matrix in pair if matrix.requires_grad]
    optimiser = torch.optim.Adam(trained, betas=(settings.momentum, 0.99), eps=1e-12)
    deviation = SURPLUS_NOISE * noise_multiplier(settings.rounds, settings.batch, settings.epsilon) / settings.batch
    draw = random.Random(1)
    for step in range(settings.rounds):
        progress = step / max(settings.rounds - 1, 1)
        optimiser.param_groups[0]["lr"] = settings.rate * (1 - progress * (1 - settings.last_rate_share))
        means = [deviation * torch.randn_like(matrix) for matrix in trained]
        for group in by_length(draw.sample(records, computed), 16):
            gradients = torch.autograd.grad(*model.nats(group, adapters))
            norms = torch.cat([gradient.flatten(1) for gradient in gradients], dim=1).norm(dim=1)
            for mean, gradient in zip(means, gradients):
                mean += (gradient / norms[:, None, None]).sum(dim=0) / computed
        for matrix, mean in zip(trained, means):
            matrix.grad = mean
        optimiser.step()
    return adapters


def read_records(path: str) -> list[Record]:
    """The tokenised texts of the column `remarks` with their prompts, in a seeded random order."""
    tokenizer = transformers.AutoTokenizer.from_pretrained(BASE)
    frame = pandas.read_csv(path, dtype=str, keep_default_na=False).query("remarks != ''").sample(frac=1, random_state=2)
    prompts = tokenizer((frame["species"] + ", " + frame["phase_of_flt"] + ":").tolist())["input_ids"]
    answers = tokenizer((" " + frame["remarks"]).tolist())["input_ids"]
    return [(prompt, [*answer, tokenizer.eos_token_id][:CONTEXT + 1 - len(prompt)]) for prompt, answer in zip(prompts, answers)]


def main() -> None:
    """Prints one JSON line for the base model, and one for each combination of settings on the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("table")
    parser.add_argument("settings", nargs="+")
    parser.add_argument("--computed", type=int, default=32, help="gradients that each step computes")
    args = parser.parse_args()
    torch.set_num_threads(1)
    records, model = read_records(args.table), AdaptedModel()
    validation, training = records[:VALIDATION_RECORDS], records[VALIDATION_RECORDS:]
    print(json.dumps({"settings": "base", "perplexity": round(perplexity(model, validation, {}), 1)}), flush=True)
    for text in args.settings:
        settings = Settings.from_text(text)
        found = perplexity(model, validation, tune(model, training, settings, args.computed))
        multiplier = noise_multiplier(settings.rounds, settings.batch, settings.epsilon)
        print(json.dumps({"settings": text, "z": round(multiplier, 2), "perplexity": round(found, 1)}), flush=True)


if __name__ == "__main__":
    main()
