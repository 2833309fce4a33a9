"""Answers the calls of the trainer protocol. Between calls it keeps only the loaded model and its cache."""

from __future__ import annotations

import gc
import itertools
import math
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import numpy
import torch

from .adapted_model import load_model
from .architecture import one_line
from .batching import Batches
from .classification import ClassificationTask
from .clipping import clipped_sum
from .device import Device
from .generation import generate
from .isolation import IsolatedTask, Record, Task, is_allocator_error
from .language import LanguageTask
from .passes import largest_passes
from .protocol import Channel, Refusal

#: Least seconds between two reports of progress within a batch.
PROGRESS_INTERVAL = 0.25

OUT_OF_MEMORY = (
    'memory ran out: set precision to "mixed" or "4bit", or gradient_checkpointing = true, or reduce data.text.context'
)

#: A header, and the numbers that follow it.
Answer = tuple[Any, bytes]


class Call:
    """A call with its parameters and records. Each report of progress resets the caller's timer."""

    def __init__(self, header: Mapping[str, Any], channel: Channel) -> None:
        def read(count: int, dtype: type) -> Any:
            return numpy.frombuffer(channel.read_bytes(4 * count), dtype)

        self.header, self._channel, self._reported = header, channel, time.monotonic()
        self.parameters = torch.from_numpy(read(header["parameters"], numpy.float32))
        self.rows = torch.from_numpy(read(header["values"], numpy.float32)).view(-1, header["width"])
        self._labels = read(header["labels"], numpy.float32).tolist() or [0.0] * len(self.rows)
        units = header["units"]
        self._lengths = [1] * len(self.rows) if units is None else read(units, numpy.uint32).tolist()
        self.draws = read(header.get("draws", 0), numpy.uint32).tolist()

    def report_progress(self) -> None:
        """Tells the caller that the call is still being computed."""
        self._channel.write("Progress")
        self._reported = time.monotonic()

    def finish_record(self) -> None:
        """Reports that a record has been computed, unless the last report is recent."""
        if time.monotonic() - self._reported >= PROGRESS_INTERVAL:
            self.report_progress()

    def records(self) -> Iterator[Record]:
        """Rows with their labels, for a reader that computes each before it takes the next."""
        for record in zip(self.rows, self._labels):
            yield record
            self.finish_record()

    def units(self) -> list[list[Record]]:
        """The records of each privacy unit."""
        records = zip(self.rows, self._labels)
        return [list(itertools.islice(records, length)) for length in self._lengths]


class Server:
    """Holds one model at a time, since a second one might not fit into memory."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self._network: Any = None
        self._batches: Batches | None = None

    def serve(self, channel: Channel) -> None:
        """Answers calls until the caller closes the channel."""
        while (header := channel.read_header()) is not None:
            call = Call(header, channel)
            try:
                answer = self._answer(call)
            except Refusal as refusal:
                answer = _refused(str(refusal))
            except Exception as error:  # noqa: BLE001 (the caller gets an answer whatever a library raises)
                answer = _refused(self._describe(error, call))
            channel.write(*answer)

    def _describe(self, error: Exception, call: Call) -> str:
        if is_allocator_error(error):
            has_batches = self._batches is not None and self._batches.packs and self._batches.shapes.shared()
            return "memory ran out: run with --microbatch 1" if has_batches else OUT_OF_MEMORY
        # A library's message may quote record values, so a call with records gets only the error's type.
        return type(error).__name__ if len(call.rows) else one_line(error)

    def _answer(self, call: Call) -> Answer:
        torch.set_num_threads(call.header["threads"] or self._device.threads)
        batches, method = self._load(call), call.header["method"]
        task = batches.task
        cache = task.cache if isinstance(task, ClassificationTask) else None
        if method == "Open":
            sizes = {"dimension": len(task.model.values), "outputs": call.header["network"]["outputs"]}
            sizes["passes"] = [] if batches.packs else largest_passes(batches, call.header["network"]["inputs"])
            return {"Opened": {**sizes, "window_tokens": task.context if isinstance(task, LanguageTask) else 0}}, b""
        if method == "CacheStatus":
            return {"Cache": cache.status() if cache else None}, b""
        if method == "Usage":
            return {"Usage": self._device.peak_memory()}, b""
        if _only_generates(task) and method != "Generate":
            raise Refusal("a model without a training context can only generate text")
        if cache:
            cache.is_writable = call.header["writes_cache"]
        if isinstance(task, ClassificationTask):
            task.set_centre(call.header.get("centre"))
        if method != "TokenStates":
            task.model.values.copy_(call.parameters)
        if method == "Sum" or (isinstance(method, dict) and "Clipped" in method):
            units = call.units()
            if method == "Sum":
                # Without clipping, all records count as one unit, whose batches need no gaps.
                result = clipped_sum(batches, [list(itertools.chain.from_iterable(units))], math.inf, call.finish_record)
            else:
                padding = call.header.get("padding", 0)
                result = clipped_sum(batches, units, method["Clipped"]["clip_norm"], call.finish_record, call.draws, padding)
            if method == "Sum" and result.non_finite:
                return {"Refused": "NonFinite"}, b""
            counts = {"length": len(result.total), "non_finite": result.non_finite, "within": result.within}
            return {"Sum": counts}, result.total.cpu().numpy().tobytes()
        with torch.no_grad():
            return _evaluate(batches, method, call)

    def _load(self, call: Call) -> Batches:
        network = call.header["network"]
        if self._batches is not None and network == self._network:
            return self._batches
        if "adapters" not in network:
            raise Refusal(
                "this is the transformers trainer: set its path in transformers_program, not in trainer_program"
            )
        self._batches = None
        gc.collect()
        request, inputs, outputs = network["adapters"], network["inputs"], network["outputs"]
        model = load_model(request, outputs, self._device)
        call.report_progress()
        task: Task = ClassificationTask(model, request, inputs) if model.head else LanguageTask(model, inputs, outputs, request.get("tokenization"))
        self._network, self._batches = network, prepare(task, request.get("may_batch", False), call.report_progress)
        return self._batches


def prepare(task: Task, packs: bool = False, report_progress: Callable[[], None] = lambda: None) -> Batches:
    """Chooses a task's kernels and shapes with synthetic records, and refuses a model that fails the self-test."""
    isolated = IsolatedTask(task)
    batches = Batches(isolated, packs)
    if not _only_generates(task):
        if isinstance(task, LanguageTask):
            isolated.compute(task.take_over_head)
        isolated.select_kernels()
        isolated.check_independence(report_progress)
        batches.widen()
    return batches


def _only_generates(task: Task) -> bool:
    """Whether a model was opened without a training context. It computes no records, and so needs no self-test."""
    return isinstance(task, LanguageTask) and task.context == 0


def _evaluate(batches: Batches, method: Any, call: Call) -> Answer:
    isolated, task, rows = batches.isolated, batches.task, (row for row, _ in call.records())
    if isinstance(task, LanguageTask) and method == "WindowLosses":
        scored = batches.scores(call.rows, call.finish_record)
        losses = numpy.array([[0, 0, 0] if own is None else own.tolist() for own in scored], numpy.float64)
        return {"Losses": {"length": len(losses)}}, losses.tobytes()
    if isinstance(task, LanguageTask) and method == "NextLogits":
        parts = [isolated.restoring(task.next_logits, row) for row in rows]
    elif isinstance(task, LanguageTask) and method == "Generate":
        parts = [isolated.restoring(generate, task, row, call.header["decoding"], call.report_progress) for row in rows]
    elif isinstance(task, ClassificationTask) and method == "TokenStates":
        parts = []
        for tokens in (row[row >= 0].long() for row in rows):
            states = isolated.compute(task.token_states, tokens)
            parts.append(torch.full((len(tokens), task.model.head[0].shape[1]), math.nan) if states is None else states)
    elif isinstance(task, ClassificationTask) and method == "Predict":
        found = batches.scores(call.rows, call.finish_record)
        parts = [task.predict_without_input() if part is None else part for part in found]
    else:
        raise Refusal(f"this model does not support the trainer call {method}")
    numbers = b"".join(part.cpu().numpy().tobytes() for part in parts)
    return {"Numbers": {"length": len(numbers) // 4}}, numbers


def _refused(message: str) -> Answer:
    return {"Refused": {"Other": message}}, b""
