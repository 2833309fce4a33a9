"""Times status commands, web pages, backups and archiving of an aggregator with many finished jobs.

    python benchmarks/finished_jobs.py target/release [--jobs 1000] [--rounds 10] [--objects] [--state DIR]

Three real nodes first train the jobs on made-up tables, which takes several minutes. With ``--state`` the federation is
kept in that folder and reused by later runs, which measure on a copy. Needs only the standard library.
"""

from __future__ import annotations

import argparse
import contextlib
import http.cookiejar
import json
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

AGENCIES = ("north", "east", "south")
REPEATS = 5
#: The number of jobs that the benchmark submits before it waits for all of them to end.
BATCH = 20
#: A dataset's budget of delta is enough for 256 jobs.
JOBS_PER_DATASET = 200

POLICY = """
datasets = DATASETS
modes = ["record"]
model_families = ["mlp"]
operations = ["statistics", "training", "evaluation"]
max_epsilon_per_job = 1.0
max_epsilon_per_year = 25.0
max_delta = 1e-5
min_survivors = 3
min_colluders = 1
max_rounds = 5000
roster = "first-use"
[approval]
required = false
"""

JOB = """
name = "readmission"
description = "Predicts who comes back"
agencies = ["north", "east", "south"]
dataset = "DATASET"
model = { family = "mlp", hidden = [16] }
privacy = { mode = "record", epsilon = 0.1, delta = 1e-9 }
training = { rounds = ROUNDS }
[data]
label = { column = "back", positive = "yes", negative = "no" }
features = [{ kind = "numeric", column = "age", min = 0, max = 110, scaling = "unit" }]
"""


class Federation:
    """An aggregator and three nodes in one folder."""

    def __init__(self, programs: Path, folder: Path) -> None:
        self.programs, self.folder = programs, folder

    def run(self, program: str, *arguments: str) -> str:
        """Runs a command in the folder and returns its output."""
        command = [str(self.programs / program), *arguments]
        done = subprocess.run(
            command, cwd=self.folder, capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: {done.stderr}")
        return done.stdout

    def aggregator(self, *arguments: str) -> str:
        """Runs a command of the aggregator on its data directory."""
        return self.run("aggregator", *arguments, "--data-dir", "aggregator")

    @contextlib.contextmanager
    def serving(self, program: str, name: str, *arguments: str) -> Iterator[None]:
        """Runs a daemon for the duration of the block."""
        command = [
            str(self.programs / program),
            "serve",
            "--data-dir",
            name,
            *arguments,
        ]
        path = self.folder / f"{name}.log"
        with path.open("w") as log:
            process = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)
        try:
            while (
                program == "aggregator" and "aggregator serves" not in path.read_text()
            ):
                if process.poll() is not None:
                    raise RuntimeError(path.read_text())
                time.sleep(0.01)
            yield
        finally:
            process.terminate()
            process.wait()

    def create(self, rounds: int, objects: bool) -> None:
        """Sets up the aggregator, the nodes and the job file."""
        self.aggregator("init", "--listen", f"127.0.0.1:{free_port()}")
        with (self.folder / "aggregator/aggregator.toml").open("a") as settings:
            settings.write(f'[portal]\nlisten = "127.0.0.1:{free_port()}"\n')
            settings.write('[store]\nobjects = "objects"\n' if objects else "")
        (self.folder / "template.toml").write_text(JOB.replace("ROUNDS", str(rounds)))
        with self.serving("aggregator", "aggregator"):
            address = (
                "https://" + json.loads(self.aggregator("status", "--json"))["listen"]
            )
            for name in AGENCIES:
                token = self.folder / f"{name}.token"
                token.touch(0o600)
                token.write_text(
                    self.aggregator("enrol", "token", "--agency", name).splitlines()[-1]
                )
                self.run(
                    "agency-node",
                    "enrol",
                    "--data-dir",
                    name,
                    "--aggregator",
                    address,
                    "--token-file",
                    token.name,
                )

    def add_datasets(self, count: int) -> None:
        """Adds datasets until every node has ``count`` of them."""
        names = [f"visits-{number}" for number in range(count)]
        for number, dataset in enumerate(names):
            table = self.folder / f"{dataset}.csv"
            if table.exists():
                continue
            rows = (
                f"{20 + row % 70},{'yes' if row % 2 else 'no'}\n"
                for row in range(500 + number)
            )
            table.write_text("age,back\n" + "".join(rows))
            for name in AGENCIES:
                (self.folder / name / "policy.toml").write_text(
                    POLICY.replace("DATASETS", json.dumps(names))
                )
                limits = ("--epsilon-limit", "25", "--delta", "1e-5")
                self.run(
                    "agency-node",
                    "dataset",
                    "add",
                    "--data-dir",
                    name,
                    "--name",
                    dataset,
                    "--path",
                    table.name,
                    *limits,
                )

    def train(self, count: int) -> None:
        """Runs ``count`` additional training jobs to completion. The aggregator must already be running."""
        done, template = (
            len(self.jobs("done")),
            (self.folder / "template.toml").read_text(),
        )
        self.add_datasets((done + count) // JOBS_PER_DATASET + 1)
        with contextlib.ExitStack() as nodes:
            for name in AGENCIES:
                nodes.enter_context(
                    self.serving("agency-node", name, "--trainer", "reference")
                )
            for first in range(0, count, BATCH):
                dataset = f"visits-{(done + first) // JOBS_PER_DATASET}"
                (self.folder / "job.toml").write_text(
                    template.replace("DATASET", dataset)
                )
                for _ in range(min(BATCH, count - first)):
                    self.aggregator("job", "submit", "job.toml")
                while self.jobs("open"):
                    time.sleep(0.2)
                if failed := self.jobs("failed"):
                    raise RuntimeError(self.aggregator("job", "status", failed[0]))

    def jobs(self, state: str) -> list[str]:
        """Returns the identifiers of the jobs in a state, the newest first."""
        listed = self.aggregator("job", "list", "--state", state, "--json")
        return [job["id"] for job in json.loads(listed)]


def free_port() -> int:
    """Returns a port of the loopback interface that is free at the moment."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def report(
    name: str,
    action: Callable[[], object],
    repeats: int = REPEATS,
    file: Path | None = None,
) -> None:
    """Prints the median time of an action, and the size of the file that it writes."""
    seconds = []
    for _ in range(repeats):
        if file:
            file.unlink(missing_ok=True)
        start = time.perf_counter()
        action()
        seconds.append(time.perf_counter() - start)
    size = f"{file.stat().st_size / 1e6:8.2f} MB" if file else ""
    print(f"{name:<44}{statistics.median(seconds) * 1000:9.0f} ms{size}", flush=True)


def measure_pages(federation: Federation, job: str) -> None:
    """Times the pages that list jobs or show one, as an operator."""
    link = federation.aggregator("portal", "--no-open").strip()
    origin = "/".join(link.split("/")[:3])
    cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), cookies)
    browser.open(
        urllib.request.Request(link, data=b"", headers={"Origin": origin})
    ).read()

    def load(path: str) -> None:
        with browser.open(origin + path) as page:
            page.read()

    for path in ("/", "/jobs", "/ask", "/jobs/JOB", "/models/JOB"):
        report(f"page {path}", partial(load, path.replace("JOB", job)))


def measure(federation: Federation) -> None:
    """Times each command and web page, and prints the measurements."""

    def command(line: str, repeats: int = REPEATS, file: str | None = None) -> None:
        words = [
            {"JOB": job["id"], "HASH": job["hash"][:12]}.get(word, word)
            for word in line.split()
        ]
        report(
            line,
            partial(federation.aggregator, *words),
            repeats,
            federation.folder / file if file else None,
        )

    with federation.serving("aggregator", "aggregator"):
        done = federation.jobs("done")
        job = json.loads(federation.aggregator("job", "status", done[0], "--json"))
        print(f"{len(done)} finished jobs of {job['rounds']} rounds")
        for line in (
            "status",
            "status --json",
            "job list",
            "job list --json",
            "job status JOB",
            "job status HASH",
        ):
            command(line)
        command(f"lineage --dataset north/{job['dataset']}")
        measure_pages(federation, job["id"])
        command("backup create --out full.tar", 3, "full.tar")
        federation.train(1)
        command("backup create --out next.tar --base full.tar", 3, "next.tar")
        restore = (
            "backup",
            "restore",
            "next.tar",
            "--data-dir",
            "restored",
            "--keys",
            "aggregator",
        )
        report(
            "backup restore next.tar",
            partial(federation.run, "aggregator", *restore),
            1,
        )
        command("job archive --older-than 0 --out archive", 1)
        command("backup create --out archived.tar", 3, "archived.tar")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "programs", type=Path, help="folder with aggregator and agency-node"
    )
    parser.add_argument("--jobs", type=int, default=1000)
    parser.add_argument(
        "--rounds", type=int, default=10, help="training rounds of each job"
    )
    parser.add_argument(
        "--objects",
        action="store_true",
        help="keep models and sums in a folder of objects",
    )
    parser.add_argument(
        "--state", type=Path, help="folder in which the trained federation is kept"
    )
    options = parser.parse_args()
    programs = options.programs.resolve()
    with tempfile.TemporaryDirectory() as scratch:
        trained = Federation(programs, options.state or Path(scratch, "trained"))
        if not trained.folder.exists():
            trained.folder.mkdir()
            trained.create(options.rounds, options.objects)
        with trained.serving("aggregator", "aggregator"):
            trained.train(options.jobs - len(trained.jobs("done")))
        copy = Federation(programs, Path(scratch, "copy"))
        shutil.copytree(
            trained.folder, copy.folder, ignore=shutil.ignore_patterns("*.sock")
        )
        measure(copy)


if __name__ == "__main__":
    main()
