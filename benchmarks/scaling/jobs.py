"""Measures whole jobs: a classifier's memory and quality, the reuse of features, and the time that stewards are told."""

from __future__ import annotations

import csv
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from . import inputs
from .federation import TABLE, Agencies
from .table import MIN_RECORDS, UNFINISHED_JOB, Row, Settings
from .usage import PeakMemory, read_processor_seconds

ENCODER = "sentence-transformers/all-MiniLM-L6-v2"
LANGUAGE_MODEL = "distilbert/distilgpt2"
TEST_TEXTS = 5000


class TimedJob:
    """A job that the stewards read and approve. Its times count from the approval, at the largest agency."""

    def __init__(self, agencies: Agencies, options: str) -> None:
        self.agencies, self.name = agencies, agencies.submit(options)
        self.work = agencies.review(self.name)["work"]
        agencies.approve(self.name)
        self.start, self.used_before = time.monotonic(), read_processor_seconds(agencies.process)

    def read_times(self) -> tuple[float, float]:
        """Returns the elapsed seconds and the processor seconds so far."""
        return time.monotonic() - self.start, read_processor_seconds(self.agencies.process) - self.used_before

    def finish(self, subject: str) -> Row:
        self.agencies.finish(self.name)
        stated = self.work["needs"]["seconds"]
        elapsed, used = self.read_times()
        return Row(
            f"stated ÷ measured time, for {subject} in {self.work['training_rounds']} rounds",
            f"{stated / used:.2f} ({stated:.0f} s ÷ {used:.0f} processor seconds; {elapsed:.0f} s elapsed)",
        )


def measure_classifier(settings: Settings) -> Iterator[Row]:
    counts = [settings.shrink(count) for count in (1_000_000, 100_000, 10_000)]
    with settings.create_agencies() as agencies:
        agencies.install(TABLE, counts, inputs.write_encoder(settings.folder / "base"))
        agencies.start_nodes()
        with PeakMemory(agencies.process) as peak:
            job = TimedJob(agencies, "--target label" + limit_rounds(settings))
            yield job.finish(f"a classifier with a tiny encoder on {counts[0]:,} texts")
        yield Row(f"a node's memory with {counts[0]:,} texts", f"{peak.megabytes:.0f} MB")
        agencies.run("model export --out model.safetensors", job.name)
        for name, count in zip(agencies.names, counts, strict=True):
            yield Row(f"that classifier on new texts of the site with {count:,}", score_site(agencies, name, count))


def score_site(agencies: Agencies, site: str, count: int) -> str:
    """Scores the exported model on texts that follow the site's `count` training texts."""
    records = list(inputs.generate_texts(site, TEST_TEXTS, start=count))
    inputs.write_table(agencies.folder / "test.csv", records)
    agencies.run("predict test.csv --out predictions.csv --model model.safetensors --assets", agencies.base)
    with (agencies.folder / "predictions.csv").open() as file:
        predictions = [max(row, key=lambda label: float(row[label])) for row in csv.DictReader(file)]
    labels = [label for _, label in records]
    hits = Counter(label for label, prediction in zip(labels, predictions, strict=True) if label == prediction)
    actual, predicted = Counter(labels), Counter(predictions)
    macro_f1 = sum(2 * hits[label] / (actual[label] + predicted[label]) for label in actual) / len(actual)
    accuracy, majority = hits.total() / TEST_TEXTS, max(actual.values()) / TEST_TEXTS
    return f"accuracy {accuracy:.3f} (majority class {majority:.3f}), macro-F1 {macro_f1:.3f}"


def measure_encodings(settings: Settings) -> Iterator[Row]:
    count = settings.shrink(100_000)
    changed = count // 100
    with settings.create_agencies() as agencies:
        node = agencies.largest
        agencies.install(TABLE, [count, MIN_RECORDS, MIN_RECORDS], download(agencies, ENCODER))
        agencies.start_nodes()
        first_job = TimedJob(agencies, "--target label" + limit_rounds(settings))
        agencies.wait_for_preparation(1)
        first_elapsed, first_used = first_job.read_times()
        yield first_job.finish(f"a classifier with MiniLM on {count:,} texts")
        in_first_job = count_encodings(agencies)

        job = agencies.submit(f"{UNFINISHED_JOB} --study {agencies.open_study()}")
        agencies.wait_for_round(job, 2)
        agencies.hold(job)
        in_second_job = count_encodings(agencies) - in_first_job

        agencies.kill(node)
        agencies.start_node(node)
        after_restart = agencies.wait_for_preparation(1).encoded

        inputs.write_table(agencies.source_path(node), inputs.change_texts(node, count, changed))
        start, used_before = time.monotonic(), read_processor_seconds(agencies.process)
        in_refresh = agencies.wait_for_preparation(2).encoded
        elapsed, used = time.monotonic() - start, read_processor_seconds(agencies.process) - used_before
        yield Row(
            f"encodings of {count:,} texts",
            f"{in_first_job:,} in the first job, {in_second_job:,} in the second, {after_restart:,} after a restart, "
            f"and {in_refresh:,} after {changed:,} texts have changed",
        )
        yield Row(
            "that refresh, as a share of the first preparation with MiniLM",
            f"{100 * elapsed / first_elapsed:.1f} % ({elapsed:.1f} s of {first_elapsed:.0f} s); "
            f"{100 * used / first_used:.1f} % of the processor time",
        )


def measure_language(settings: Settings) -> Iterator[Row]:
    count = settings.shrink(500)
    with settings.create_agencies() as agencies:
        agencies.install(TABLE, [count, MIN_RECORDS, MIN_RECORDS], download(agencies, LANGUAGE_MODEL))
        agencies.start_nodes()
        rounds = settings.shrink(5, least=2)
        # An evaluation is padded to hundreds of texts at every node, and would outlast so short a training.
        options = "--target text --prompt= --unset evaluation --set privacy.sampling_rate=0.05"
        options += f" --set training.rounds={rounds}"
        yield TimedJob(agencies, options).finish(f"tuning distilgpt2 on {count:,} texts")


def limit_rounds(settings: Settings) -> str:
    """Returns the option that shortens a job in a reduced run. A full run keeps the default."""
    return f" --set training.rounds={settings.shrink(400, least=10)}" if settings.scale < 1 else ""


def count_encodings(agencies: Agencies) -> int:
    return sum(preparation.encoded for preparation in agencies.preparations())


def download(agencies: Agencies, model: str) -> Path:
    agencies.run("node model download --out base", model)
    return agencies.folder / "base"
