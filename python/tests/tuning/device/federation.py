"""Real daemons on this machine. The two twins compute on stand-in GPUs, and a third node on the CPU."""

from __future__ import annotations

import contextlib
import ctypes
import json
import mmap
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from . import stand_in

PROGRAMS = Path(os.environ["TRIBUTARY_SIMULATE"]).parent
TWINS, THIRD = ["north", "south"], "east"
SETUP = (
    "--no-input --no-serve --dataset notes --no-person --accept-mapping --preset models --epsilon-limit 14 --min-survivors 3 "
    "--steward office --no-passphrase --contact office@example.org --permission GRU"
)


class Federation(contextlib.ExitStack):
    """Works in a folder that has the pretrained model ``base``. Closing it stops the daemons."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self.meters: dict[str, stand_in.Meters] = {}
        self.daemons: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, tables: Mapping[str, list[dict[str, str]]], card: str, trainer: str) -> None:
        """Enrols a node for each table. The twins use ``trainer``, which is "libtorch" or "transformers"."""
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        (self.folder / "notes.card.toml").write_text(card)
        self.run(f"aggregator init --listen 127.0.0.1:{port} --host 127.0.0.1")
        self.serve("aggregator", "centre")
        self.run("aggregator status --wait")
        self.run(f"aggregator invite {' '.join(tables)} --codebook notes.card.toml --out invitations")
        for node, rows in tables.items():
            (self.folder / f"{node}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
            self.run(f"node setup invitations/{node}.invitation --path {node}.jsonl --steward-key {node}.key {SETUP}", node)
            policy = self.folder / node / "policy.toml"
            policy.write_text(policy.read_text().replace("model_families = [", 'model_families = ["graph", '))
            self.run("node model fetch --from base", node)
        roster = self.run("node peers roster --quiet", THIRD)
        for node in tables:
            self.run(f"node peers pin {roster}", node)
            self._configure(node, self._give_device(node, trainer) if node in TWINS else {"device": "cpu"})
            self.serve("node", node)
        self.run("aggregator doctor --wait")

    def run(self, command: str, party: str = "centre") -> str:
        """Runs a command in a party's data directory, and returns its output."""
        arguments = [PROGRAMS / "tributary", *shlex.split(command), "--data-dir", party]
        done = subprocess.run(arguments, cwd=self.folder, capture_output=True, text=True, timeout=600, check=False)
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    def serve(self, kind: str, party: str) -> None:
        """Starts a party's daemon."""
        with (self.folder / f"{party}.log").open("a") as log:
            daemon = subprocess.Popen([PROGRAMS / "tributary", kind, "serve", "--data-dir", party], cwd=self.folder, stdout=log, stderr=log)
        self.daemons[party] = self.enter_context(daemon)
        self.callback(daemon.kill)

    def log(self, party: str) -> str:
        """What a party's daemon has printed."""
        return (self.folder / f"{party}.log").read_text()

    def status(self, job: str) -> Any:
        """A job's status at the aggregator."""
        return json.loads(self.run(f"job status {job} --json"))

    def approve(self, job: str, node: str) -> None:
        """Approves a job as a node's steward."""
        self.wait_for(lambda: self.status(job).get("hash"))
        self.run(f"node study approve {self.status(job)['hash']} --key {node}.key --wait", node)

    def kill_trainer(self, node: str) -> None:
        """Ends the trainer process that a twin started last."""
        os.kill(int((self.folder / "devices" / f"{node}.pid").read_text()), signal.SIGKILL)

    def wait_for(self, condition: Callable[[], Any]) -> None:
        """Waits until the condition holds."""
        deadline = time.monotonic() + 400
        while not condition():
            assert time.monotonic() < deadline, "\n".join(self.log(party)[-2000:] for party in self.daemons)
            time.sleep(0.5)

    def _give_device(self, node: str, trainer: str) -> dict[str, str]:
        """Writes a trainer program with its own stand-in device, and returns the settings that select it."""
        program, library = self.folder / "devices" / node, stand_in.compile_library()
        program.parent.mkdir(exist_ok=True)
        if trainer == "libtorch":
            command = f"LD_PRELOAD='{library}' exec '{PROGRAMS}/tributary-trainer'"
        else:
            command = f"PYTHONPATH='{Path(__file__).parents[3]}/src' exec '{sys.executable}' '{stand_in.__file__}'"
        program.write_text(f'#!/bin/sh\n[ $# = 0 ] && echo $$ > "$0.pid"\nSTAND_IN_METERS="$0.meters" {command} "$@"\n')
        program.chmod(0o755)
        with program.with_suffix(".meters").open("w+b") as file:
            file.truncate(ctypes.sizeof(stand_in.Meters))
            self.meters[node] = stand_in.Meters.from_buffer(mmap.mmap(file.fileno(), 0))
        return {"trainer_program" if trainer == "libtorch" else "transformers_program": str(program)}

    def _configure(self, node: str, settings: Mapping[str, str]) -> None:
        path = self.folder / node / "node.toml"
        others = [line for line in path.read_text().splitlines() if re.split(" *=", line)[0] not in settings]
        path.write_text("\n".join([*(f"{key} = {json.dumps(value)}" for key, value in settings.items()), *others, ""]))
