"""Runs three nodes as `node setup` leaves them, and acts as their stewards and as a researcher."""

from __future__ import annotations

import hashlib
import json
import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, Self

from questions import Failure, Federation
from rounds.federation import NODE_HEAP, ONE_HEAP

from . import inputs

# The records that a source has during `node setup`, which would take minutes to inspect the largest sources.
SETUP_RECORDS = 100

SETUP_OPTIONS = (
    "--no-input --no-serve --preset models --epsilon-limit 14 --min-survivors 3 --no-person --new-records --accept-mapping "
    "--contact data@agency.example --permission GRU --steward steward --no-passphrase"
)

# Seconds between two commands that ask for a job's status, which compete with the daemons for the processor.
POLL_SECONDS = 0.3


@dataclass(frozen=True)
class Source:
    """The form of the dataset `notes`. `write` takes the path, the agency and the number of records."""

    name: str
    codebook: str
    write: Callable[[Path, str, int], None]
    #: Further options of `node setup`.
    setup_options: str = ""


TABLE = Source(
    "notes.csv",
    inputs.TEXT_CODEBOOK,
    lambda path, site, count: inputs.write_table(path, inputs.generate_texts(site, count)),
)


class Preparation(NamedTuple):
    """The texts whose features a node has computed, and those whose features it had stored."""

    encoded: int
    reused: int


class Agencies(Federation):
    """Three agencies with the dataset `notes`, and with a small table `visits` for queries. The first is measured."""

    def __init__(self, programs: Path, folder: Path, timeout: float) -> None:
        super().__init__(programs, folder, 3)
        self.largest, self.timeout = self.names[0], timeout
        self.environment |= {"TRIBUTARY_IDENTITY": str(folder / "ada"), "RUST_LOG": "info"}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is not None:
            error.add_note("\n".join(self.last_words()))
        for name in self.running:
            self.kill(name)

    @property
    def process(self) -> int:
        """The process identifier of the largest agency's node."""
        return self.running[self.largest].pid

    def install(self, source: Source, counts: Sequence[int], base: Path | None = None) -> None:
        """Starts the aggregator and sets up the nodes, each of which declares its number of records."""
        self.source, self.base = source, base
        self.run_aggregator(f"init --data-dir aggregator --listen {self.address} --host 127.0.0.1")
        self.environment["GLIBC_TUNABLES"] = ONE_HEAP
        self.serve("aggregator", "aggregator")
        self.environment["GLIBC_TUNABLES"] = NODE_HEAP
        self.wait_for_log("aggregator", "aggregator serves")
        (self.folder / "notes.card.toml").write_text(source.codebook)
        (self.folder / "visits.card.toml").write_text(inputs.LABEL_CODEBOOK)
        codebooks = "--codebook notes.card.toml --codebook visits.card.toml"
        self.run_aggregator(f"invite --data-dir aggregator --researcher ada --out . {codebooks}", *self.names)
        self.run("connect --invitation ada.invitation")
        for name, count in zip(self.names, counts, strict=True):
            self.install_node(name, count)
        roster = self.run_at(self.largest, "peers roster --quiet").strip()
        for name in self.names:
            self.run_at(name, "peers pin", roster)

    def install_node(self, name: str, count: int) -> None:
        notes = self.source_path(name)
        notes.parent.mkdir()
        visits = notes.with_name("visits.csv")
        visits.write_text("\n".join(["label", *inputs.CLASSES * 25, ""]))
        self.source.write(notes, name, min(count, SETUP_RECORDS))
        setup = f"setup {name}.invitation {SETUP_OPTIONS} {self.source.setup_options} --steward-key {name}.key --declared-records {count}"
        self.run_at(name, setup, "--path", notes, "--path", visits)
        self.run_at(name, "dataset declare visits --declared-records 100")
        self.source.write(notes, name, count)
        if self.base:
            self.run_at(name, "model fetch --from", self.base)

    def source_path(self, name: str) -> Path:
        return self.folder / f"{name}-data" / self.source.name

    def edit(self, file: str, old: str, new: str) -> None:
        """Replaces the first match of a regular expression in a file of settings."""
        path = self.folder / file
        text, matches = re.subn(old, new, path.read_text(), count=1, flags=re.MULTILINE)
        if not matches:
            raise Failure(f"{file} has no match for {old}")
        path.write_text(text)

    def start_nodes(self) -> None:
        for name in self.names:
            self.start_node(name)
        self.wait_for_log("aggregator", "the dataset has a new card", 2 * len(self.names))

    def start_node(self, name: str) -> None:
        """Starts a node with an empty log."""
        self.serve(name, "agency-node")

    def kill(self, name: str) -> None:
        process = self.running[name]
        process.kill()
        process.wait()

    def run(self, line: str, *arguments: object) -> str:
        """Runs `tributary` with the words of `line` and further arguments, and returns its standard output."""
        return self.call("tributary", *line.split(), *arguments)[0]

    def run_aggregator(self, line: str, *arguments: object) -> str:
        return self.call("tributary", "aggregator", *line.split(), *arguments)[0]

    def run_at(self, name: str, line: str, *arguments: object) -> str:
        return self.run(f"node {line}", *arguments, "--data-dir", name)

    def open_study(self) -> str:
        """Returns an approved study, whose jobs need no steward, even after the dataset has changed."""
        request = "study request --dataset notes --epsilon 10 --purpose Benchmark"
        assert self.base is not None
        digest = hashlib.sha256((self.base / "model.safetensors").read_bytes()).hexdigest()
        study = self.run(request, "--base", digest).split()[-1]
        for name in self.names:
            self.run_at(name, f"study approve {study} --key {name}.key --whole-study --wait")
        return study

    def submit(self, options: str) -> str:
        """Drafts and submits a job on `notes`, and returns its identifier."""
        base = ["--base", self.base] if self.base else []
        return self.run(f"job new notes --submit {options}", *base).split()[-1]

    def status(self, job: str) -> Any:
        """Returns the status of a job that has not failed."""
        status = json.loads(self.run("job status --json", job))
        if status["state"] == "failed":
            raise Failure(f"the job failed: {status['reason']}")
        return status

    def review(self, job: str) -> Any:
        """Returns what the largest agency's steward is shown about a job."""
        return json.loads(self.run_at(self.largest, "study show --json --read-texts", self.wait_for_request(job)))

    def approve(self, job: str) -> None:
        """Approves a job for the dataset's current version, at the largest agency last."""
        request = self.wait_for_request(job)
        for name in reversed(self.names):
            self.run_at(name, f"study approve {request} --key {name}.key")

    def wait_for_request(self, job: str) -> str:
        """Returns a job's hash once all nodes have deferred it to their stewards."""
        self.wait_for_status(job, "the stewards have the job", lambda now: len(now["deferrals"]) == len(self.names))
        return str(self.status(job)["hash"])

    def wait_for_round(self, job: str, number: int) -> None:
        self.wait_for_status(job, f"round {number}", lambda now: now["round"] >= number)

    def finish(self, job: str) -> None:
        """Waits until a job is done."""
        self.run(f"job status {job} --wait --timeout {self.timeout:.0f}s")

    def hold(self, job: str) -> None:
        self.run("job hold", job)
        self.wait_for_status(job, "the job is held", lambda now: (now.get("pause_reason") or {}).get("code") == "held")

    def wait_for_status(self, job: str, what: str, is_reached: Callable[[Any], bool]) -> None:
        def poll() -> bool:
            if is_reached(self.status(job)):
                return True
            time.sleep(POLL_SECONDS)
            return False

        self.wait(what, poll, self.timeout)

    def time_query(self) -> float:
        """Returns the seconds until all agencies have answered a query on their small table."""
        start = time.monotonic()
        self.run(f"query --again --epsilon 0.01 --timeout {self.timeout:.0f}s", "SELECT COUNT(*) FROM visits")
        return time.monotonic() - start

    def read_log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def wait_for_log(self, name: str, text: str, count: int = 1) -> None:
        self.wait(f"{name} logs `{text}`", lambda: self.read_log(name).count(text) >= count, self.timeout)

    def preparations(self) -> list[Preparation]:
        """Returns the preparations of features that the largest node has completed since its start."""
        found = re.findall(r"texts are ready: (\d+) encoded, (\d+) reused", self.read_log(self.largest))
        return [Preparation(int(encoded), int(reused)) for encoded, reused in found]

    def wait_for_preparation(self, number: int) -> Preparation:
        """Waits for one of those preparations, counted from 1."""
        self.wait(f"preparation {number} is complete", lambda: len(self.preparations()) >= number, self.timeout)
        return self.preparations()[number - 1]
