"""Measures the processor time of converting documents, including all child processes.

    python benchmarks/conversion.py pages --against OLD/python/src [--documents FOLDER]
    python benchmarks/conversion.py unchanged [--files 100000]

`pages` converts a folder's PDF files, or generated reports, with this checkout and with another one in turn.
`unchanged` repeats the conversion of a folder in which every hundredth file is refused. It fails if a node would reload.
Both need the packages of tests/python/requirements/dev.txt.
"""

from __future__ import annotations

import argparse
import importlib
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from statistics import median

import pypdfium2

PYTHON = Path(__file__).resolve().parents[1] / "python"


def convert(sources: Path, folder: Path, out: Path) -> float:
    """Runs a checkout's converter as the programs do, and returns its processor seconds."""
    request = {
        "folder": str(folder),
        "out": str(out),
        "replace": False,
        "max_seconds": 300,
        "max_memory": 2048,
        "libraries": [],
    }
    package = out.with_name("modules") / "_documents"
    shutil.copytree(sources / "tributary/_documents", package, ignore=shutil.ignore_patterns("__pycache__"))
    environment = {**os.environ, "PYTHONPATH": str(package.parent), "OPENBLAS_NUM_THREADS": "1"}
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(
        [sys.executable, "-m", "_documents", json.dumps(request)], env=environment, check=True, capture_output=True
    )
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    shutil.rmtree(package)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure_pages(options: argparse.Namespace, folder: Path, out: Path) -> None:
    """Prints the time per page of both converters, and their ratio in each pair of runs."""
    if options.documents:
        for path in options.documents.glob("*.pdf"):
            shutil.copy(path, folder)
    else:
        sys.path.insert(0, str(PYTHON / "tests"))
        reports = importlib.import_module("conversion.reports")
        for seed in range(options.files or 60):
            (folder / f"{seed}.pdf").write_bytes(reports.as_pdf(reports.generate(seed)))
    pages = 0
    for path in folder.iterdir():
        with suppress(pypdfium2.PdfiumError):
            pages += len(pypdfium2.PdfDocument(path))
    times: list[list[float]] = [[], []]
    for _ in range(options.runs):
        for sources, seconds in zip((PYTHON / "src", options.against), times, strict=True):
            seconds.append(convert(sources, folder, out) / pages)
            shutil.rmtree(out)
    ratios = ", ".join(f"{ours / theirs:.2f}" for ours, theirs in zip(*times, strict=True))
    print(f"{pages} pages: {median(times[0]):.3f} s a page, against {median(times[1]):.3f} s; ratios {ratios}")


def measure_unchanged(options: argparse.Namespace, folder: Path, out: Path) -> None:
    """Prints the time of the first conversion and of each repetition."""

    def list_stamps() -> dict[Path, int]:
        return {path: path.stat().st_ctime_ns for path in [out, *out.rglob("*")] if ".conversion.cache" not in path.parts}

    files = options.files or 100_000
    for number in range(files):
        path = folder / str(number // 1000) / f"{number}.{'txt' if number % 100 else 'pdf'}"
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"Report {number}. " * 100)
    # The converter does not trust the timestamps of files that have just been written.
    time.sleep(2)
    first, stamps = convert(PYTHON / "src", folder, out), list_stamps()
    again = ", ".join(f"{convert(PYTHON / 'src', folder, out):.1f}" for _ in range(options.runs))
    if list_stamps() != stamps:
        sys.exit("a repetition has changed the folder of texts")
    print(f"{files} files: {first:.1f} s at first; unchanged {again} s, without a change that a node would see")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mode", choices=["pages", "unchanged"])
    parser.add_argument("--against", type=Path, default=PYTHON / "src", help="the folder python/src of another release")
    parser.add_argument("--documents", type=Path, help="a folder of PDF files")
    parser.add_argument("--files", type=int, help="the number of generated files")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as root:
        (folder := Path(root, "documents")).mkdir()
        (measure_pages if options.mode == "pages" else measure_unchanged)(options, folder, Path(root, "texts"))


if __name__ == "__main__":
    main()
