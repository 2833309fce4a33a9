"""Processor time and peak memory of reading a folder of JPEG files, beside Pillow's time in the same run.

    python benchmarks/data/pictures.py PROGRAMS [--files 3000] [--size 500 375]

Pillow decodes each file, resizes it to 224 pixels a side, and returns an array. `tributary predict` does the same, and also
applies a linear model. One JSON object on standard output. Needs Linux, NumPy and Pillow.
"""

from __future__ import annotations

import argparse
import io
import json
import os
import subprocess
import tempfile
import time
from pathlib import Path

import numpy
from PIL import Image

SIDE = 224


def write_pictures(folder: Path, count: int, size: tuple[int, int]) -> None:
    """Writes copies of 50 smooth pictures with grain, which compress about as photographs do."""
    draw = numpy.random.default_rng(1)
    for first in range(50):
        smooth = Image.fromarray(draw.integers(0, 230, (12, 16, 3), "uint8")).resize(size)
        grain, file = draw.integers(0, 25, (size[1], size[0], 1), "uint8"), io.BytesIO()
        Image.fromarray(numpy.asarray(smooth) + grain).save(file, "JPEG", quality=85)
        label = folder / ("no", "yes")[first % 2]
        label.mkdir(parents=True, exist_ok=True)
        for at in range(first, count, 50):
            (label / f"{at}.jpg").write_bytes(file.getvalue())


def run(programs: Path, folder: Path, words: str) -> tuple[float, int]:
    """Returns a command's processor seconds and its peak memory in megabytes."""
    child = subprocess.Popen([str(programs / "tributary"), *words.split()], cwd=folder, stdout=subprocess.DEVNULL)
    _, child.returncode, usage = os.wait4(child.pid, 0)
    if child.returncode:
        raise SystemExit(f"`tributary {words}` failed")
    return usage.ru_utime + usage.ru_stime, round(usage.ru_maxrss * 1024 / 1e6)


def time_pillow(folder: Path) -> float:
    """Returns Pillow's processor seconds."""
    start = time.process_time()
    for file in folder.rglob("*.jpg"):
        with Image.open(file) as picture:
            numpy.asarray(picture.convert("RGB").resize((SIDE, SIDE), Image.Resampling.BILINEAR))
    return time.process_time() - start


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=lambda text: Path(os.path.abspath(text)))
    parser.add_argument("--files", type=int, default=3000)
    parser.add_argument("--size", type=int, nargs=2, default=[500, 375], help="the width and height of the files")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="tributary-pictures-") as name:
        folder = Path(name)
        write_pictures(folder / "few", 100, (32, 32))
        write_pictures(folder / "all", options.files, tuple(options.size))
        run(options.programs, folder, f"new few --target label --picture {SIDE}x{SIDE}x3 --epsilon none --out job")
        run(options.programs, folder, "run job/scenario.toml --rounds 1 --no-comparisons --out model")
        seconds, peak = run(options.programs, folder, "predict all --model model --out predictions.csv")
        pillow = time_pillow(folder / "all")
    print(json.dumps({"seconds": round(seconds, 2), "pillow_seconds": round(pillow, 2), "ratio": round(seconds / pillow, 2), "peak_mb": peak}))


if __name__ == "__main__":
    main()
