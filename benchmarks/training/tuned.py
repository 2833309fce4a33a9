"""Holds a tuned model against PEFT alone, which has all texts in one place and nothing to protect.

    python benchmarks/training/tuned.py RESULTS [--steps N] [--batch N] [--rank N --rate X]

RESULTS is what `tributary run` wrote for a job with a prompt and a pretrained base. PEFT trains on the same texts with the same
adapters, number of steps, texts in a step and learning rates. Both models are then read by transformers: the perplexity of the
held-out answers, and that of the base. Needs torch, transformers, peft and pandas.
"""

from __future__ import annotations

import argparse
import json
import pathlib
import random
import time
from typing import Any

import answers
import pandas
import peft
import torch
import transformers


def records(table: pathlib.Path, text: dict[str, Any], tokenizer: Any) -> list[answers.Record]:
    """The records of a table, cut to the job's context."""
    frame, context = pandas.read_csv(table, dtype=str, keep_default_na=False), text["context"]
    whole = answers.tokenize(frame[frame[text["column"]] != ""], tokenizer, text["prompt"], text["column"])
    return [answers.Record(asked[-max(context + 1 - len(answer), 1):], answer[:context]) for asked, answer in whole]


def main() -> None:
    """Trains, measures and prints one JSON object."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("results", type=pathlib.Path)
    parser.add_argument("--steps", type=int, help="as many as the federation's rounds, if left out")
    parser.add_argument("--batch", type=int, help="as many texts as a round had on average, if left out")
    parser.add_argument("--rank", type=int, help="as the job's adapters have it, if left out")
    parser.add_argument("--rate", type=float, help="first learning rate, a third of it at the end; as the job's, if left out")
    parser.add_argument("--seed", type=int, default=1)
    args = parser.parse_args()
    job = json.loads((args.results / "run" / "manifest.json").read_text())["spec"]
    text, training, lora = job["data"]["text"], job["training"], job["model"]["lora"]
    name = job["model"]["base"]
    tokenizer = transformers.AutoTokenizer.from_pretrained(name)
    held_out = records(args.results / "data" / "test.csv", text, tokenizer)
    tables = sorted((args.results / "data").glob("*/train.csv"))
    pooled = [record for table in tables for record in records(table, text, tokenizer)]
    steps = args.steps or training["rounds"]
    batch = args.batch or max(1, round(job["privacy"].get("sampling_rate", 1.0) * len(pooled)))
    found: dict[str, Any] = {"texts": len(pooled), "held_out": len(held_out), "steps": steps, "batch": batch}

    model: Any = transformers.AutoModelForCausalLM.from_pretrained(name, dtype=torch.float32)
    found["base"] = answers.evaluate(model, held_out)["perplexity"]
    federated = peft.AutoPeftModelForCausalLM.from_pretrained(args.results, dtype=torch.float32)
    found["federated"] = answers.evaluate(federated, held_out)["perplexity"]
    torch.manual_seed(args.seed)
    rank = args.rank or lora["rank"]
    alpha = lora["alpha"] * rank / lora["rank"]
    settings = peft.LoraConfig(r=rank, lora_alpha=alpha, target_modules="all-linear", task_type="CAUSAL_LM")
    model = peft.get_peft_model(model, settings)
    weights = [weight for weight in model.parameters() if weight.requires_grad]
    first, last = training["learning_rate"], training.get("final_learning_rate", training["learning_rate"])
    if args.rate:
        first, last = args.rate, args.rate / 3
    optimiser = torch.optim.Adam(weights, lr=first, betas=(training.get("momentum", 0.9), 0.99))
    draw, begun = random.Random(args.seed), time.perf_counter()
    model.train()
    for step in range(steps):
        optimiser.param_groups[0]["lr"] = first + (last - first) * step / max(steps - 1, 1)
        optimiser.zero_grad()
        for record in draw.sample(pooled, min(batch, len(pooled))):
            (answers.summed_loss(model, [record]) / text["context"] / batch).backward()
        optimiser.step()
    found["seconds"] = time.perf_counter() - begun
    found["pooled"] = answers.evaluate(model, held_out)["perplexity"]
    print(json.dumps({key: round(value, 2) for key, value in found.items()}))


if __name__ == "__main__":
    main()
