"""Runs an exported model on hashed words with NumPy alone: python words.py model.safetensors < table.csv > predictions.csv

Cells must be spelled as in the model's lists of categories. Features of other kinds than words, categories and numbers are refused.
A list of codes must be a JSON list, or have its codes between semicolons, bars or commas.
"""

import csv
import itertools
import json
import math
import re
import sys
import unicodedata
from collections.abc import Iterator
from typing import Any

import numpy

SEPARATORS = [(0, 0xBF), (0xD7, 0xD7), (0xF7, 0xF7), (0x60C, 0x60C), (0x61B, 0x61B), (0x61F, 0x61F), (0x6D4, 0x6D4), (0x964, 0x965)]
SEPARATORS += [(0x2000, 0x2BFF), (0x3000, 0x3004), (0x3008, 0x303F), (0x30FB, 0x30FB), (0xFE00, 0xFE6F), (0xFEFF, 0xFEFF)]
SEPARATORS += [(0xFFFD, 0xFFFD), (0x1F000, 0x1FAFF)]
UNSPACED = [(0xE00, 0x109F), (0x1780, 0x17FF), (0x3005, 0x30FF), (0x3400, 0x9FFF), (0xAC00, 0xD7AF), (0xF900, 0xFAFF), (0x20000, 0x3FFFF)]
SCRIPTS = {"digit": [(0x30, 0x39)], "letter": [(0x61, 0x7A)], "separator": SEPARATORS, "unspaced": UNSPACED}
WHOLE_WORD_WEIGHT = 1.0
MISSING = {"", "na", "n/a", "nan", "null", "none", "nil", "<na>", "#n/a", "#null!", "nat", "\\n", "-nan", "."}


def classify(character: str) -> str:
    return next((name for name, ranges in SCRIPTS.items() if any(low <= ord(character) <= high for low, high in ranges)), "letter")


def split(text: str, keeps_whole_words: bool) -> Iterator[tuple[str, float]]:
    """Yields each word's stem with its weight, and then the words that are longer than their stems."""
    whole_words = []
    for script, characters in itertools.groupby(unicodedata.normalize("NFKC", text).lower(), classify):
        run = "".join(characters)
        if script == "digit":
            yield run, 0.5
        elif script == "letter":
            yield run[:6], min(len(run), 4) / 4
            if keeps_whole_words and len(run) > 6:
                whole_words.append((run, WHOLE_WORD_WEIGHT))
        elif script == "unspaced":
            for at in range(len(run)):
                yield run[at], 0.5
                if at + 1 < len(run):
                    yield run[at : at + 2], 1.0
    yield from whole_words


def read_codes(cell: str) -> list[str]:
    if not re.match(r"""[\[{('"]|(c|set|frozenset|array|character|integer)\(|ARRAY\[""", cell):
        return re.split(r"[;|,\n\r\t]", cell)
    try:
        codes = json.loads(cell, parse_float=str, parse_int=str)
    except ValueError:
        codes = None
    if not isinstance(codes, list) or not all(isinstance(code, str) for code in codes):
        raise SystemExit(f"error: this script cannot read the list {cell!r}: write its codes between semicolons")
    return codes


def split_codes(cell: str, feature: dict[str, Any]) -> dict[str, float]:
    """Returns each code and its prefixes of up to five characters, with their weights."""
    codes: set[str] = set()
    for text in read_codes(cell):
        code = unicodedata.normalize("NFKC", text.strip()).lower()
        code = code.replace(".", "") if feature["terms"] == "codes" else code
        codes.update(code.split() if all(re.search("[0-9]", word) for word in code.split()) else [code])
    terms = []
    for code in sorted(codes, key=hash_term)[: feature["max_words"]]:
        has_levels = re.search("[0-9]", code) and " " not in code
        terms += [code, *(code[:length] for length in range(1, 6) if has_levels)]
    return dict.fromkeys(terms, 1.0)


def hash_term(term: str) -> int:
    code = 0xCBF29CE484222325  # FNV-1a
    for byte in term.encode():
        code = (code ^ byte) * 0x100000001B3 % 2**64
    return code


def hash_words(text: str, feature: dict[str, Any], rarity: Any) -> Any:
    kind, inputs = feature.get("terms", "stems"), numpy.zeros(feature["buckets"])
    if kind in ("stems", "words"):
        terms = list(dict(split(text, kind == "words")).items())[: feature["max_words"]]
    else:
        terms = list(split_codes(text, feature).items())
    for term, weight in terms:
        code = hash_term(term)
        inputs[(code >> 32 ^ code) % 2**32 % len(inputs)] += weight
    inputs *= rarity
    return inputs * feature["norm"] / (numpy.linalg.norm(inputs) or 1)


def scale_number(cell: str, feature: dict[str, Any], mean: float, inverse_sd: float) -> float:
    if not cell:
        return 0
    transform = math.log1p if feature["transform"] == "log1p" else float
    low, value, high = map(transform, (feature["min"], min(max(float(cell), feature["min"]), feature["max"]), feature["max"]))
    return min(max((2 * (value - low) / (high - low) - 1 - mean) * inverse_sd, -6), 6)


def encode(row: dict[str, str], features: list[dict[str, Any]], scales: dict[str, list[float]]) -> Any:
    """The model's inputs. ``scales`` has an entry for each standardised number, and then one for each bucket."""
    standardised = [feature for feature in features if feature["kind"] == "numeric" and "scaling" not in feature]
    moments, rarities = zip(scales["mean"], scales["inverse_sd"]), iter(scales["inverse_sd"][len(standardised) :])
    inputs = []
    for feature in features:
        cell = row[feature["column"]].strip()
        present = "" if cell.lower() in MISSING else cell
        if feature["kind"] == "words":
            inputs.append(hash_words(present, feature, list(itertools.islice(rarities, feature["buckets"]))))
        elif feature["kind"] == "category":
            inputs.append([cell == value for value in feature["values"]])
        elif feature["kind"] == "numeric":
            inputs.append([scale_number(present, feature, *(next(moments) if feature in standardised else (0, 1)))])
        else:
            raise SystemExit(f"error: this script does not read features of the kind {feature['kind']}")
    return numpy.concatenate(inputs)


def to_probabilities(logits: Any, data: dict[str, Any]) -> dict[str, Any]:
    """The probability of each class, each code and each yes. A target that no agency offered has none."""
    found: dict[str, Any] = {}
    label = data["label"]
    for target in label.get("targets", [label]):
        values = target.get("classes") or target.get("codes")
        if not values and (target.get("positive") is None or target.get("duration")):
            raise SystemExit("error: this script runs only models that predict classes, codes, or yes and no")
        if "targets" in label:
            names = [f"{target['column']}={value}" for value in values] if values else [target["column"]]
        else:
            names = values or ["probability"]
        own = logits[len(found) :][: len(names)]
        total = numpy.logaddexp.reduce(own) if "classes" in target else numpy.logaddexp(0, own)
        is_offered = target["column"] not in data.get("unoffered_targets", [])
        found.update(zip(names, numpy.exp(own - total)) if is_offered else dict.fromkeys(names))
    return found


def load(path: str) -> tuple[dict[str, Any], dict[str, Any], list[Any]]:
    """The description of the data, the scales of the inputs, and the weights and biases of each layer."""
    with open(path, "rb") as file:
        header, body = json.loads(file.read(int.from_bytes(file.read(8), "little"))), file.read()
    metadata = header.pop("__metadata__")
    tensors = {name: numpy.frombuffer(body[slice(*at["data_offsets"])], "<f4").reshape(at["shape"]) for name, at in header.items()}
    layers = [(tensors[f"layers.{at}.weight"], tensors[f"layers.{at}.bias"]) for at in range(len(tensors) // 2)]
    return json.loads(metadata["tributary.data"]), json.loads(metadata["tributary.normalisation"]), layers


def main() -> None:
    (data, scales, layers), output = load(sys.argv[1]), csv.writer(sys.stdout)
    for number, row in enumerate(csv.DictReader(sys.stdin)):
        values = encode(row, data["features"], scales)
        for at, (weights, biases) in enumerate(layers):
            values = weights @ (values.clip(0) if at else values) + biases
        probabilities = to_probabilities(values, data)
        if number == 0:
            output.writerow(probabilities)
        output.writerow(probabilities.values())


if __name__ == "__main__":
    main()
