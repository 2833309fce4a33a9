"""Measures a node's memory from its start to the first training rounds of a job on many texts or pictures."""

from __future__ import annotations

from collections.abc import Iterator

from . import inputs
from .federation import TABLE, Agencies, Source
from .table import MIN_RECORDS, UNFINISHED_JOB, Row, Settings
from .usage import PeakMemory

SIDE = 224

# A network that is so small that the records determine the memory.
NETWORK = f"{{family='cnn',image={{height={SIDE},width={SIDE},channels=3}},channels=[1,1],kernel=1,pool=4,microbatch=4}}"

PICTURES = Source(
    "notes",
    inputs.LABEL_CODEBOOK + f"columns.picture.array = {{ shape = [3, {SIDE}, {SIDE}], min = 0, max = 255 }}\n",
    lambda path, _, count: inputs.write_pictures(path, count),
)


def measure_texts(settings: Settings) -> Iterator[Row]:
    count = settings.shrink(10_000_000)
    with settings.create_agencies() as agencies:
        agencies.install(TABLE, [count, MIN_RECORDS, MIN_RECORDS], inputs.write_encoder(settings.folder / "base"))
        yield Row(f"a node's memory with {count:,} texts", measure_first_rounds(agencies, UNFINISHED_JOB))


def measure_pictures(settings: Settings) -> Iterator[Row]:
    count = settings.shrink(50_000)
    with settings.create_agencies() as agencies:
        agencies.install(PICTURES, [count, MIN_RECORDS, MIN_RECORDS])
        for name in agencies.names:
            # The preset's models for pictures would need PyTorch.
            agencies.edit(f"{name}/policy.toml", r"^model_families = \[", 'model_families = ["cnn", ')
        result = measure_first_rounds(agencies, f"{UNFINISHED_JOB} --family mlp --set model={NETWORK}")
        yield Row(f"a node's memory with {count:,} pictures of {SIDE} × {SIDE} pixels", result)


def measure_first_rounds(agencies: Agencies, options: str) -> str:
    agencies.start_nodes()
    with PeakMemory(agencies.process) as peak:
        job = agencies.submit(options)
        agencies.approve(job)
        agencies.wait_for_round(job, 3)
    return f"{peak.megabytes:.0f} MB"
