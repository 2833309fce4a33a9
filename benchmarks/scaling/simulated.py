"""The measurements that run in simulations: the default passes, and the speed beside another release."""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import scale_passes
from questions import Failure
from simulations.cells import CELLS

from simulations import children, ours, tables

from .table import Row, Settings


def measure_passes(settings: Settings) -> Iterator[Row]:
    cases = {"binary": "generated records"}
    # The real table cannot be reduced.
    if settings.scale == 1:
        cases["flights"] = "flights"
    for case, noun in cases.items():
        try:
            default, longer = scale_passes.compare(settings.programs, case, settings.shrink(1_000_000, least=5000))
        except SystemExit as error:
            # A number is the exit code after a signal.
            if isinstance(error.code, int):
                raise
            raise Failure(error.code) from None
        yield Row(
            f"default passes on {default.records:,} {noun}",
            f"{default.passes:.1f}, which lose {scale_passes.points_lost(default, longer):.2f} points to "
            f"{longer.passes:.0f} passes (accuracy {default.accuracy:.4f} against {longer.accuracy:.4f})",
        )


def measure_speed(settings: Settings) -> Iterator[Row]:
    against, folder = settings.against, settings.folder
    if against is None:
        yield Row("the demo, and simulated rounds", "not measured: pass --against")
        return
    log, demo_rounds = folder / "run.log", settings.shrink(20, least=2)

    def compare(measure: Callable[[Path], float]) -> str:
        """Runs both releases in turn, so that a temporary slowdown affects both."""
        pairs = [(measure(settings.programs), measure(against)) for _ in range(settings.shrink(3, least=1))]
        new, old = (statistics.median(seconds) for seconds in zip(*pairs, strict=True))
        ratios = [first / second for first, second in pairs]
        return f"{new / old:.2f} ({new:.3g} s ÷ {old:.3g} s; single pairs {min(ratios):.2f} to {max(ratios):.2f})"

    def time_demo(programs: Path, rounds: int = demo_rounds) -> float:
        start = time.monotonic()
        options = ["--no-comparisons", "--rounds", rounds, "--out", folder / "demo"]
        children.run([programs / "tributary", "demo", *options], log)
        return time.monotonic() - start

    # The first run may download the data.
    time_demo(settings.programs, rounds=1)
    yield Row(f"the demo with {demo_rounds} rounds ÷ the other release's", compare(time_demo))

    images = folder / "images"
    tables.write(tables.make_images(), images)
    ours.write_images(images)
    scenario = ours.write_scenario(CELLS["mlp-100"], settings.shrink(10, least=2), 1, images, folder / "scenario")
    result = compare(lambda programs: float(ours.run(programs / "simulate", scenario, log)["round_s"]))
    yield Row("a simulated round of `mlp-100` ÷ the other release's", result)
