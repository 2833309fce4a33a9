"""Peak memory of a node and its trainer, when it trains a small network on a large table of pictures.

    PYTHONPATH=benchmarks python benchmarks/training/arrays.py PROGRAMS [--gigabytes 2] [--dtype uint8] [--format npz]

PROGRAMS is the folder of `aggregator`, `agency-node` and `tributary-trainer`. One of three agencies has the large table, and
the others have 100 records. One JSON object on standard output. Needs Linux, and the package `tributary` with PyTorch.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import tempfile
import threading
from pathlib import Path

import numpy
import torch
import tributary
from questions import CARD, Failure
from rounds.federation import Trainers

COLUMNS = """
[columns]
scan.array = {{ shape = {shape}, min = 0, max = 255 }}
score.number = {{ min = 0, max = 1 }}
"""

JOB = """
{model}
[data]
features = [
  {{ kind = "array", column = "scan", shape = {shape}, min = 0, max = 255 }},
  {{ kind = "array", column = "score", shape = [], min = 0, max = 1 }},
]
[training]
rounds = 2
[privacy]
mode = "record"
epsilon = 4.0
delta = 1e-6
sampling_rate = 0.1
"""


class Network(torch.nn.Module):
    """A convolution over patches, and their mean."""

    def __init__(self) -> None:
        super().__init__()
        self.patches, self.head = torch.nn.Conv2d(3, 8, 8, stride=8), torch.nn.Linear(8, 1)

    def forward(self, scan: torch.Tensor) -> torch.Tensor:
        return self.head(self.patches(scan / 255).relu().mean((2, 3)))[:, 0]


class Agencies(Trainers):
    """The first agency has the table, and the others a small one beside it."""

    def set_up(self, name: str, data: Path) -> None:
        super().set_up(name, data if name == self.names[0] else data.with_stem("small"))


def write_pictures(path: Path, records: int, shape: list[int], dtype: str) -> int:
    """Writes random pictures, and returns their size in bytes."""
    draw = numpy.random.default_rng(1)
    scans = numpy.empty((records, *shape), dtype)
    for scan in scans:
        scan[:] = draw.random(shape, "float32") * 256
    if path.suffix == ".npz":
        numpy.savez(path, scan=scans, score=draw.random(records))
    else:
        tributary.write_table({"scan": scans, "score": draw.random(records)}, path)
    return scans.nbytes


def watch(process: int, peaks: dict[int, int], done: threading.Event) -> None:
    """Records the peak resident bytes of a process and of each of its children."""
    while not done.wait(0.1):
        try:
            children = " ".join(path.read_text() for path in Path(f"/proc/{process}/task").glob("*/children"))
            for each in [process, *map(int, children.split())]:
                for found in re.findall(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{each}/status").read_text()):
                    peaks[each] = int(found) * 1024
        except OSError:
            # A thread or child has ended meanwhile.
            continue


def measure(options: argparse.Namespace, folder: Path) -> dict[str, object]:
    """Trains in a new federation."""
    table = folder / f"large.{options.format}"
    shape = [3, options.side, options.side]
    records = round(options.gigabytes * 1e9 / numpy.zeros(shape, options.dtype).nbytes)
    size = write_pictures(table, records, shape, options.dtype)
    write_pictures(table.with_stem("small"), 100, shape, options.dtype)
    example = {"scan": numpy.zeros(shape, "float32"), "score": numpy.zeros((), "float32")}
    model = tributary.export(Network(), example, target="score", loss_bounds=(0, 1)).to_toml()
    federation, done = Agencies(options.programs, folder, 3), threading.Event()
    federation.card = CARD.split("[columns")[0] + COLUMNS.format(shape=shape)
    peaks: dict[str, dict[int, int]] = {name: {} for name in federation.names[:2]}
    try:
        federation.start(table)
        nodes = {name: federation.running[name].pid for name in peaks}
        for name, node in nodes.items():
            threading.Thread(target=watch, args=(node, peaks[name], done)).start()
        federation.submit(JOB.format(model=model, shape=shape))
        federation.finish()
    except Failure as failure:
        raise SystemExit("\n".join([str(failure), *federation.last_words()])) from None
    finally:
        done.set()
        federation.stop()
    figures: dict[str, object] = {"records": records, "table_mb": round(size / 1e6)}
    for kind, (name, node) in zip(("large", "small"), nodes.items()):
        own = peaks[name].pop(node)
        figures[kind] = {"node_mb": round(own / 1e6), "trainer_mb": round(max(peaks[name].values()) / 1e6)}
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=lambda text: Path(os.path.abspath(text)))
    parser.add_argument("--gigabytes", type=float, default=2.0)
    parser.add_argument("--side", type=int, default=256, help="of a picture, in pixels")
    parser.add_argument("--dtype", choices=["uint8", "int16", "float16", "float32"], default="uint8")
    parser.add_argument("--format", choices=["npz", "parquet"], default="npz")
    with tempfile.TemporaryDirectory(prefix="tributary-arrays-") as folder:
        print(json.dumps(measure(parser.parse_args(), Path(folder))))


if __name__ == "__main__":
    main()
