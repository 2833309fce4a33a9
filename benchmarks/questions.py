"""Questions in SQL to real agencies on this machine: how long an answer takes, a node's memory, bytes that leave it.

    python questions.py PROGRAMS [--rows 1000000] [--agencies 10] [--questions 5] [--also-duckdb] [--against OTHER]

PROGRAMS is the folder of `aggregator` and `agency-node`, as `cargo build --release` leaves them. All agencies have the
same made-up table, so that it lies on the disk once. Nothing but the results stays. Linux alone: memory is read from
/proc.
"""

from __future__ import annotations

import argparse
import http.client
import itertools
import json
import os
import platform
import random
import re
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any, Callable, Iterator, Sequence, TypedDict

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection

OUT = Path(__file__).resolve().parents[1] / "target/bench/questions.json"

WARDS = ["burns", "eyes", "heart", "joints", "lung", "maternity", "nerves", "skin"]

# DuckDB takes all of them as they are.
QUESTIONS = [
    "SELECT COUNT(*) AS n FROM stays",
    "SELECT ward, COUNT(*) AS n, AVG(days) AS days FROM stays GROUP BY ward",
    "SELECT sex, AVG(cost) AS cost FROM stays WHERE age >= 65 AND ward IN ('heart', 'lung') GROUP BY sex",
    "SELECT MEDIAN(age) AS age FROM stays WHERE days > 7",
    "SELECT FLOOR(age / 10) * 10 AS decade, sex, COUNT(*) AS n FROM stays GROUP BY decade, sex",
]

CARD = f"""
title = "Hospital stays"
description = "Made-up stays of patients, by ward."
contact = {{ name = "Data office", email = "data@agency.example" }}
terms = {{ permission = "GRU" }}
[columns]
ward = {{ category = {{ values = {json.dumps(WARDS)} }} }}
sex = {{ category = {{ values = ["f", "m"] }} }}
age = {{ number = {{ min = 0, max = 99 }} }}
days = {{ number = {{ min = 0, max = 60 }} }}
cost = {{ number = {{ min = 0, max = 100000 }} }}
"""

POLICY = """
datasets = ["stays"]
modes = ["record"]
model_families = ["mlp"]
operations = ["query"]
max_epsilon_per_job = 1.0
max_epsilon_per_year = 20.0
max_delta = 1e-6
min_survivors = {survivors}
min_colluders = 1
max_rounds = 1
roster = "first-use"
[approval]
required = true
[approval.auto]
datasets = ["stays"]
modes = ["record"]
operations = ["query"]
max_epsilon = 0.5
max_rounds = 1
"""

# The allocator settings of simulations, which retain freed memory.
ALLOCATOR = (
    "glibc.malloc.hugetlb=1:glibc.malloc.mmap_threshold=4294967296:"
    "glibc.malloc.trim_threshold=268435456:glibc.malloc.top_pad=67108864"
)

# Rows that are drawn. A longer table repeats them, which no question notices.
DRAWN = 100_000

# Seconds in which one federation finishes its writes before the other is asked.
PAUSE = 0.2

# Seconds that the nodes may take to check their tables.
MAX_CHECK_SECONDS = 1800

# Lines of a log that an error shows.
SHOWN = 15

# A row of an answer by the names of its columns; its cells are what JSON or DuckDB makes of them.
Row = dict[str, Any]


class Question(TypedDict, total=False):
    """How long an answer took, and DuckDB's where it was asked."""

    sql: str
    seconds: float
    against_seconds: float
    duckdb_seconds: float


class Measured(TypedDict):
    """What a federation took."""

    agencies: int
    rows_each: int
    format: str
    file_bytes: int
    seconds: dict[str, float]
    node_peak_bytes: int
    aggregator_peak_bytes: int
    bytes_sent_per_question: int
    questions: list[Question]


class Result(Measured, total=False):
    """The same beside DuckDB and other programs, where those were asked."""

    against_seconds: dict[str, float]
    duckdb_seconds: dict[str, float]


class Failure(Exception):
    """What went wrong, for whoever runs this."""


def write_table(path: Path, rows: int) -> None:
    """Writes a table as CSV."""
    draw = random.Random(21).random

    def line() -> str:
        ward, age = int(draw() * len(WARDS)), int(draw() * 100)
        days = int(draw() ** 3 * (10 + ward + age / 3))
        return f"{WARDS[ward]},{'fm'[draw() < 0.5]},{age},{days},{int((days + draw()) * 1500)}\n"

    lines = [line() for _ in range(min(rows, DRAWN))]
    whole, rest = divmod(rows, len(lines))
    block = "".join(lines)
    with path.open("w") as file:
        file.write("ward,sex,age,days,cost\n")
        for _ in range(whole):
            file.write(block)
        file.writelines(lines[:rest])


def duckdb() -> DuckDBPyConnection:
    """A new connection."""
    try:
        import duckdb as package
    except ImportError:
        raise Failure("--also-duckdb and Parquet need DuckDB: pip install duckdb") from None
    return package.connect()


def to_parquet(csv: Path) -> Path:
    """The same table as Parquet."""
    path = csv.with_suffix(".parquet")
    duckdb().execute(f"COPY (FROM read_csv('{csv}')) TO '{path}' (FORMAT parquet)")
    return path


def number(pattern: str, text: str) -> int:
    """The number that a pattern finds in a text."""
    found = re.search(pattern, text, re.M)
    if found is None:
        raise Failure(f"no {pattern} in\n{text}")
    return int(found[1])


def free_ports() -> Iterator[int]:
    """Loopback ports above those that tests reserve, and below those that the system takes for outgoing connections."""
    for port in range(30_000 + os.getpid() % 100 * 16, 32_000):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        yield port


class Federation:
    """An aggregator and its nodes below a folder, each a process of its own."""

    def __init__(self, programs: Path, folder: Path, agencies: int) -> None:
        self.programs, self.folder = programs, folder
        self.names = [f"agency{number:02}" for number in range(1, agencies + 1)]
        self.ports = dict(zip(["aggregator", *self.names], free_ports()))
        self.address = f"127.0.0.1:{self.ports['aggregator']}"
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.card = CARD
        self.dataset_options: tuple[object, ...] = ()
        # Those name other daemons of the person at this machine.
        others = ("TRIBUTARY_AGGREGATOR_DIR", "TRIBUTARY_NODE_DIR")
        self.environment = {key: value for key, value in os.environ.items() if key not in others}
        self.environment |= {"GLIBC_TUNABLES": ALLOCATOR, "NO_PROXY": "127.0.0.1"}

    def start(self, data: Path) -> None:
        """Sets everybody up, with this file as everybody's table."""
        here = ("--data-dir", "aggregator")
        self.call("aggregator", "init", *here, "--listen", self.address, "--host", "127.0.0.1")
        self.serve("aggregator", "aggregator")
        log = self.folder / "aggregator.log"
        self.wait("the aggregator serves", lambda: "aggregator serves" in log.read_text())
        (self.folder / "card.toml").write_text(self.card)
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            list(pool.map(lambda name: self.set_up(name, data), self.names))
        for name in self.names:
            self.serve(name, "agency-node", "--trainer", "reference")
        token = self.token("ada", "role", "token", "--role", "researcher", "--name", "ada")
        self.call("aggregator", "connect", *self.towards(token), "--identity", "ada")
        self.wait("every agency has its card in the catalogue", self.is_complete)

    def set_up(self, name: str, data: Path) -> None:
        """Enrols an agency, with a policy, the table and its card."""
        here, dataset = ("--data-dir", name), ("--name", "stays")
        token = self.token(name, "enrol", "token", "--agency", name)
        self.call("agency-node", "enrol", *here, *self.towards(token))
        policy = POLICY.format(survivors=min(5, len(self.names)))
        (self.folder / name / "policy.toml").write_text(policy)
        settings = self.folder / name / "node.toml"
        metrics = f'metrics = "127.0.0.1:{self.ports[name]}"\n'
        settings.write_text(metrics + settings.read_text())
        options = self.dataset_options if "--unit" in self.dataset_options else ("--unit", "record", *self.dataset_options)
        self.call("agency-node", "dataset", "add", *here, *dataset, "--path", data, "--epsilon-limit", 20, *options)
        self.call("agency-node", "dataset", "card", *here, *dataset, "--set", "card.toml")

    def towards(self, token: Path) -> tuple[object, ...]:
        """Options of commands that connect for the first time."""
        return "--aggregator", f"https://{self.address}", "--token-file", token

    def token(self, name: str, *command: str) -> Path:
        """A one-time token in a file that only this user can read."""
        said, _ = self.call("aggregator", *command, "--data-dir", "aggregator")
        file = self.folder / f"{name}.token"
        file.touch(mode=0o600)
        file.write_text(said.split()[-1])
        return file

    def is_complete(self) -> bool:
        """Whether everybody can be asked."""
        search = ("catalogue", "search", "--identity", "ada", "--json", "stays")
        found = json.loads(self.call("aggregator", *search)[0])
        return sum(entry["signature"] is not None for entry in found) == len(self.names)

    def await_checks(self) -> None:
        """Waits until every node has checked its table, which it does once after its start."""
        version, _ = self.call("agency-node", "--version")
        # Earlier releases have no such check.
        if (number(r" (\d+)\.", version), number(r" \d+\.(\d+)", version)) >= (0, 8):
            self.wait("every node has checked its table", lambda: all(map(self.has_checked, self.names)), MAX_CHECK_SECONDS)

    def has_checked(self, name: str) -> bool:
        """Whether a node has stored its findings about the table."""
        file = self.folder / name / "problems.json"
        return file.exists() and "stays" in json.loads(file.read_text())["datasets"]

    def ask(self, question: str) -> tuple[float, list[Row]]:
        """Seconds until the answer, and its rows."""
        begun = time.perf_counter()
        options = ("--identity", "ada", "--again", "--format", "json")
        answer, said = self.call("aggregator", "query", *options, question)
        took = time.perf_counter() - begun
        if not said.splitlines()[-1].startswith(f"{len(self.names)} agencies."):
            raise Failure(f"not every agency is in the answer to {question}\n{said}")
        return took, json.loads(answer)

    def call(self, program: str, *args: object) -> tuple[str, str]:
        """Runs a command to its end; returns what it wrote to standard output, and what to the other one."""
        command: list[str | Path] = [self.programs / program, *map(str, args)]
        done = subprocess.run(command, cwd=self.folder, env=self.environment, capture_output=True, text=True)
        if done.returncode != 0:
            said = (done.stdout + done.stderr).splitlines()[-SHOWN:]
            raise Failure("\n".join([f"{program} {' '.join(map(str, args))}", *said]))
        return done.stdout, done.stderr

    def serve(self, name: str, program: str, *args: str) -> None:
        """Starts a daemon."""
        command: list[str | Path] = [self.programs / program, "serve", "--data-dir", name, *args]
        with (self.folder / f"{name}.log").open("w") as log:
            self.running[name] = subprocess.Popen(
                command, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def wait(self, what: str, is_so: Callable[[], bool], seconds: float = 300, pause: float = 0.1) -> None:
        """Waits until something is so."""
        start = time.monotonic()
        while not is_so():
            for name, process in self.running.items():
                if process.poll() is not None:
                    raise Failure(f"{name} has ended with {process.returncode}")
            if time.monotonic() - start > seconds:
                raise Failure(f"after {seconds} s still not: {what}")
            time.sleep(pause)

    def peak(self, name: str) -> int:
        """Most memory that a daemon has had, bytes."""
        status = Path(f"/proc/{self.running[name].pid}/status").read_text()
        return number(r"VmHWM:\s*(\d+) kB", status) * 1024

    def sent(self, name: str) -> int:
        """Bytes that a node has handed to its connection."""
        return number(r"^tributary_node_sent_bytes_total (\d+)", self.metrics(name))

    def metrics(self, name: str) -> str:
        """A daemon's page of metrics."""
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[name], timeout=120)
        connection.request("GET", "/metrics")
        page = connection.getresponse().read().decode()
        connection.close()
        return page

    def stop(self) -> None:
        """Ends every daemon."""
        for process in self.running.values():
            process.terminate()
        for process in self.running.values():
            try:
                process.wait(20)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    def last_words(self) -> Iterator[str]:
        """Ends of the logs that may say what went wrong: of who has ended, else of the aggregator and one node."""
        ended = [name for name, process in self.running.items() if process.poll() is not None]
        for name in ended or list(self.running)[:2]:
            yield f"--- the last lines of {name}.log"
            yield from (self.folder / f"{name}.log").read_text().splitlines()[-SHOWN:]


def pooled(data: Path, agencies: int, questions: Sequence[str]) -> Iterator[tuple[float, list[Row]]]:
    """Seconds that DuckDB takes for each question with everybody's rows in one place, and the answers."""
    connection = duckdb()
    connection.execute(f"CREATE VIEW stays AS FROM read_{data.suffix[1:]}({[str(data)] * agencies})")
    for question in questions:
        begun = time.perf_counter()
        result = connection.execute(question)
        rows = result.fetchall()
        took = time.perf_counter() - begun
        names = [column[0] for column in result.description]
        yield took, [dict(zip(names, row)) for row in rows]


def agrees(answer: list[Row], truth: list[Row]) -> bool:
    """Whether what an answer shows is right, within three times its intervals: noise alone never leaves these."""
    groups = [name for name in truth[0] if f"{name}_low" not in answer[0]]
    exact = {tuple(row[name] for name in groups): row for row in truth}
    for row in answer:
        # The groups that are put together are in no other answer.
        right = exact.get(tuple(row[name] for name in groups), {})
        for name in set(right) - set(groups):
            low, said, high = (row[name + end] for end in ("_low", "", "_high"))
            if None not in (low, said, high) and abs(said - right[name]) > 3 * (high - low) / 2:
                return False
    return True


def spread(seconds: Sequence[float]) -> dict[str, float]:
    """Median, least and greatest."""
    of = {"median": statistics.median(seconds), "min": min(seconds), "max": max(seconds)}
    return {name: round(value, 3) for name, value in of.items()}


def measure(options: argparse.Namespace, rows: int, form: str) -> Result:
    """Asks a new federation, and DuckDB if that is wished."""
    questions = list(itertools.islice(itertools.cycle(QUESTIONS), options.questions))
    with ExitStack() as after:
        folder = Path(tempfile.mkdtemp(prefix="tributary-questions-"))
        if not options.keep:
            after.callback(shutil.rmtree, folder)
        say(f"{options.agencies} agencies with {rows:,} rows each, {form}, in {folder}")
        data = folder / "stays.csv"
        write_table(data, rows)
        if form == "parquet":
            data = to_parquet(data)
        federation = Federation(options.programs, folder, options.agencies)
        after.callback(federation.stop)
        answers, other_seconds = [], []
        try:
            federation.start(data)
            federation.await_checks()
            other = None
            if options.against:
                (folder / "against").mkdir()
                other = Federation(options.against, folder / "against", options.agencies)
                after.callback(other.stop)
                other.start(data)
                other.await_checks()
            before = {name: federation.sent(name) for name in federation.names}
            for question in questions:
                answers.append(federation.ask(question))
                say(f"{answers[-1][0]:7.2f} s  {question}")
                if other:
                    time.sleep(PAUSE)
                    other_seconds.append(other.ask(question)[0])
                    time.sleep(PAUSE)
            sent = max(federation.sent(name) - before[name] for name in federation.names)
            peaks = {name: federation.peak(name) for name in federation.running}
        except Failure as failure:
            raise Failure("\n".join([str(failure), *federation.last_words()])) from None
        # DuckDB has the machine for itself.
        federation.stop()
        result: Result = {
            "agencies": options.agencies,
            "rows_each": rows,
            "format": form,
            "file_bytes": data.stat().st_size,
            "seconds": spread([took for took, _ in answers]),
            "node_peak_bytes": max(peaks[name] for name in federation.names),
            "aggregator_peak_bytes": peaks["aggregator"],
            "bytes_sent_per_question": round(sent / len(questions)),
            "questions": [{"sql": sql, "seconds": round(took, 3)} for sql, (took, _) in zip(questions, answers)],
        }
        if other:
            other.stop()
            result["against_seconds"] = spread(other_seconds)
            for line, took in zip(result["questions"], other_seconds):
                line["against_seconds"] = round(took, 3)
            medians = result["seconds"]["median"], result["against_seconds"]["median"]
            say(f"median {medians[0]} s, against {medians[1]} s: {medians[0] / medians[1] - 1:+.0%}")
        if options.also_duckdb:
            truths = list(pooled(data, options.agencies, questions))
            for line, (_, answer), (took, truth) in zip(result["questions"], answers, truths):
                line["duckdb_seconds"] = round(took, 3)
                if not agrees(answer, truth):
                    raise Failure(f"a wrong answer to {line['sql']}\n{answer}\nDuckDB: {truth}")
            result["duckdb_seconds"] = spread([took for took, _ in truths])
        return result


def report(results: Sequence[Result]) -> Iterator[str]:
    """The lines of a table in Markdown."""
    yield "| rows at each agency | file | until the answer | memory of a node | bytes from a node | DuckDB |"
    yield "|---|---|---|---|---|---|"
    for one in results:
        seconds, alone = one["seconds"], one.get("duckdb_seconds")
        cells = [
            f"{one['rows_each']:,}",
            f"{one['format']}, {one['file_bytes'] / 1e6:.1f} MB",
            "{median:.1f} s ({min:.1f} to {max:.1f})".format(**seconds),
            f"{one['node_peak_bytes'] / 1e6:.0f} MB",
            f"{one['bytes_sent_per_question']:,}",
            "-" if alone is None else "{median:.2f} s".format(**alone),
        ]
        yield f"| {' | '.join(cells)} |"


def say(line: str) -> None:
    """Tells how far it is."""
    print(line, file=sys.stderr, flush=True)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("programs", type=lambda text: Path(text).resolve(), help="folder with aggregator and agency-node")
    add("--rows", type=int, nargs="+", default=[1_000_000], help="of each agency; several are measured in turn")
    add("--format", choices=["csv", "parquet"], nargs="+", default=["csv"], help="of the table, in turn as well")
    add("--agencies", type=int, default=10, help="3 to 100")
    add("--questions", type=int, default=len(QUESTIONS), help="so many are asked; after five they come again")
    add("--also-duckdb", action="store_true", help="ask DuckDB the same of everybody's rows, and compare")
    add("--against", type=lambda text: Path(text).resolve(), help="other programs, which are asked in alternation")
    add("--out", type=Path, default=OUT, help="the results as JSON (target/bench/questions.json)")
    add("--keep", action="store_true", help="leave the folder with table, logs and databases")
    options = parser.parse_args()
    for folder in filter(None, [options.programs, options.against]):
        for name in ("aggregator", "agency-node"):
            if not os.access(folder / name, os.X_OK):
                parser.error(f"{folder} has no program {name}")
    if not 3 <= options.agencies <= 100 or min(*options.rows, options.questions) < 1:
        parser.error("3 to 100 agencies, at least one row and one question")
    return options


def main() -> None:
    options = arguments()
    # What was started ends then, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        if options.also_duckdb or "parquet" in options.format:
            duckdb().close()
        results = [measure(options, rows, form) for rows in options.rows for form in options.format]
    except Failure as failure:
        sys.exit(f"error: {failure}")
    machine = {"cores": os.cpu_count(), "system": platform.platform()}
    options.out.parent.mkdir(parents=True, exist_ok=True)
    options.out.write_text(json.dumps({"machine": machine, "results": results}, indent=2) + "\n")
    print(*report(results), sep="\n")
    say(f"also in {options.out}")


if __name__ == "__main__":
    main()
