"""Runs an exported text classifier with torch and transformers alone: python classify.py model.safetensors ENCODER < texts.txt

A model that reads several columns takes a CSV table instead, and needs words.py in this folder or in its parent.
"""

import json
import runpy
import sys
from collections.abc import Iterable
from itertools import zip_longest
from pathlib import Path
from typing import Any

import safetensors
import torch
import transformers


def unit(values: torch.Tensor) -> torch.Tensor:
    return torch.nn.functional.normalize(values, dim=-1)


def list_outputs(target: dict[str, Any]) -> list[str]:
    return list(target.get("classes") or target.get("codes") or [target["column"]])


def list_titles(label: dict[str, Any]) -> list[str]:
    """Each output's title, or else its name. A lone yes-or-no target without a title has none."""
    targets = label.get("targets", [label])
    titles = [title or name for each in targets for name, title in zip_longest(list_outputs(each), each.get("titles", []))]
    return [] if len(targets) == 1 and "positive" in targets[0] and "titles" not in targets[0] else titles


class Features:
    """The input of a head with ``text_features``. ``model`` and ``data`` are those sections of its job."""

    def __init__(self, encoder: str, model: dict[str, Any], data: dict[str, Any]) -> None:
        self.encoder = transformers.AutoModel.from_pretrained(encoder, dtype="float32").requires_grad_(False)
        self.tokenizer: Any = transformers.AutoTokenizer.from_pretrained(encoder, split_special_tokens=True)
        self.model, self.text, self.settings = model, data["text"], model["text_features"]
        self.window = model.get("positions") or model["resolved"]["architecture"]["positions"]
        labels = list_titles(data["label"]) if self.settings["name_focus"] else []
        names = [name for name in labels if sum(c.isalpha() for c in name) > sum(c in "0123456789" for c in name)]
        self.names = [unit(self.encode(name.replace("_", " "))[1].mean(0)) for name in names]

    def encode(self, text: str) -> tuple[torch.Tensor, torch.Tensor]:
        """A text's tokens and their states. Each window of a long text repeats the special tokens."""
        encoding = self.tokenizer(text, truncation=True, max_length=self.text["context"])
        ids, own = encoding["input_ids"], [at for at, part in enumerate(encoding.sequence_ids()) if part == 0]
        windows = [ids]
        if len(ids) > self.window:
            before, body, after = ids[: own[0]], ids[own[0] : own[-1] + 1], ids[own[-1] + 1 :]
            step = self.window - len(before + after)
            windows = [before + body[at : at + step] + after for at in range(0, len(body), step)]
        rows = [torch.tensor(window) for window in windows]
        return torch.cat(rows), torch.cat([self.encoder(row[None]).last_hidden_state[0] for row in rows])

    def compute(self, tokens: torch.Tensor, states: torch.Tensor) -> torch.Tensor:
        """The embedding, followed by the hashed words."""
        mean, focus = unit(states.mean(0)), torch.zeros(len(tokens))
        embedding = unit(states[:: self.window].mean(0)) if self.model.get("pooling") == "first" else mean
        if self.names:
            similarity = (unit(states) @ torch.stack(self.names).T).amax(1).relu()
            focus = self.settings["name_focus"] * (similarity - similarity.mean().clamp(min=0.3)).relu()
            embedding = unit(embedding + unit(focus.softmax(0) @ states))
        weights = (states - torch.outer(states @ mean, mean)).norm(dim=1) * (focus / 4).exp()
        buckets, share = self.settings["buckets"], self.settings["word_share"]
        words = unit(torch.zeros(buckets).scatter_reduce(0, tokens % buckets, weights, "amax"))
        return torch.cat([(1 - share) ** 0.5 * embedding, share**0.5 * words]).mul(self.model.get("embedding_norm", 4))


def read_table(lines: Iterable[str], data: dict[str, Any], metadata: dict[str, str]) -> list[tuple[Any, str]]:
    """Each row's inputs from ``data.features``, and its joined texts."""
    if "dates" in data:
        raise SystemExit("error: this script does not read dates")
    script = Path(__file__).with_name("words.py")
    words = runpy.run_path(str(script if script.exists() else script.parents[1] / script.name))
    features, scales = data["features"], json.loads(metadata["tributary.normalisation"])
    read = [{"kind": "words", "column": data["text"]["column"]}, *features]
    table = "\n".join(line.rstrip("\r\n") for line in lines).removeprefix("\ufeff")
    records = []
    for record in words["Reader"](metadata, read).read(table):
        texts = {each["column"]: cell for each, cell in zip(read, record) if each["kind"] == "words" and cell}
        records.append((words["encode"](record[1:], features, scales), "\n".join(texts.values())))
    return records


def classify(path: str, encoder: str, lines: Iterable[str]) -> list[dict[str, float]]:
    """Each record's probability of every class and code or, with a binary label, of the positive one."""
    with safetensors.safe_open(path, "pt") as file:
        metadata = file.metadata()
        model, data = (json.loads(metadata[f"tributary.{key}"]) for key in ("model", "data"))
        weight, bias = (file.get_tensor(f"base_model.model.classifier.{part}") for part in ("weight", "bias"))
    features, prefix = Features(encoder, model, data), data["text"].get("prefix", "")
    records = read_table(lines, data, metadata) if data.get("features") else [([], line.rstrip("\n")) for line in lines]
    inputs = torch.zeros(len(records), weight.shape[1])
    for row, (columns, text) in zip(inputs, records):
        row[: len(columns)] = torch.tensor(columns)
        if text:
            row[len(columns) :] = features.compute(*features.encode(prefix + text))
    logits = inputs @ weight.T + bias
    label, names, parts = data["label"], list[str](), []
    for target in label.get("targets", [label]):
        own = logits[:, len(names) :][:, : len(list_outputs(target))]
        parts.append(own.softmax(1) if "classes" in target else own.sigmoid())
        if "targets" not in label:
            names += target.get("classes") or [target["positive"]]
        else:
            names += [target["column"]] if "positive" in target else [f"{target['column']}={name}" for name in list_outputs(target)]
    return [dict(zip(names, row.tolist())) for row in torch.cat(parts, 1)]


if __name__ == "__main__":
    for probabilities in classify(sys.argv[1], sys.argv[2], sys.stdin):
        print(json.dumps(probabilities))
