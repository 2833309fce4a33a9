"""Measures Flower's rounds at real processes across the links of `links.py`, and prints a table in Markdown.

    PYTHONPATH=benchmarks python benchmarks/rounds/flower_links.py [--parameters 1000000] [--rounds 6]

SecAgg+ needs Flower's deployment runtime, which polls over HTTP and starts a process for each message. Plain averaging is also
measured with the deprecated `start_server`, which keeps a gRPC stream to each client. The clients do not train, and use no TLS.
SecAgg+ returns a model of float64, and the script leaves it so. It needs Linux and Python 3.11 with `secagg/requirements.txt`.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from itertools import pairwise
from pathlib import Path

from questions import Failure, free_ports, say

from rounds.links import AGENCIES, MEGABITS, ROUND_TRIP, Mark
from rounds.relay import Link, measure_busy_seconds

HERE = Path(__file__).resolve().parent
CLIENTS = AGENCIES[0]
WAIT_SECONDS = 600

# Whether each row uses the deployment runtime, and whether it uses SecAgg+.
VARIANTS = {"FedAvg, `start_server`": (False, False), "FedAvg, SuperLink": (True, False), "SecAgg+, SuperLink": (True, True)}

PROJECT = """
[project]
name = "links"
version = "1.0.0"
[tool.flwr.app]
publisher = "tributary"
components = { serverapp = "flower_links_app:server", clientapp = "flower_links_app:client" }
"""


class Parties(ExitStack):
    """Flower's server, and clients that each reach it through a link of their own. Leaving the context ends them all."""

    def __init__(self, folder: Path, options: argparse.Namespace, secagg: bool) -> None:
        super().__init__()
        self.folder, self.ends, self.ports = folder, folder / "ends", free_ports()
        self.port = next(self.ports)
        self.settings = {**vars(options), "clients": CLIENTS, "secagg": secagg, "ends": str(self.ends)}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.links = [Link(self.port) for _ in range(CLIENTS)]
        for link in self.links:
            link.round_trip, link.megabits = ROUND_TRIP, MEGABITS
            self.callback(link.close)
        self.ends.touch()
        (folder / "app").mkdir()
        (folder / "app/pyproject.toml").write_text(PROJECT)
        for module in (HERE / "flower_links_app.py", HERE.parent / "secagg/flower_app.py"):
            shutil.copy(module, folder / "app")

    def spawn(self, name: str, command: list[str], **settings: object) -> None:
        environment = os.environ | {
            "PATH": os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()]),
            "FLWR_HOME": str(self.folder / name),
            "FLWR_TELEMETRY_ENABLED": "0",
            "FLWR_DISABLE_UPDATE_CHECK": "1",
            "no_proxy": "127.0.0.1",
            "TRIBUTARY_BENCH_SETTINGS": json.dumps(self.settings | settings),
        }
        with (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self.folder, env=environment, stdout=log, stderr=log, process_group=0)
        self.processes[name] = process
        self.callback(kill_group, process)

    def wait(self, what: str, is_done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            ended = [name for name, process in self.processes.items() if process.poll() is not None]
            if is_done():
                return
            if ended or time.monotonic() > deadline:
                logs = (f"{name}:\n{(self.folder / f'{name}.log').read_text()[-2000:]}" for name in ended or self.processes)
                raise Failure("\n".join([f"waited in vain until {what}", *logs]))
            time.sleep(0.02)

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def start_streams(self) -> None:
        command = [sys.executable, "app/flower_links_app.py"]
        self.spawn("server", command, index=None, address=f"127.0.0.1:{self.port}")
        self.wait("the server listens", self.is_listening)
        for index, link in enumerate(self.links):
            self.spawn(f"client-{index}", command, index=index, address=f"127.0.0.1:{link.port}")

    def start_runtime(self) -> None:
        local = ["--insecure", "--host", "127.0.0.1", "--port"]
        self.spawn("server", ["flower-superlink", *local, str(self.port), "--disable-runtime-dependency-installation"])
        self.wait("the server listens", self.is_listening)
        for index, link in enumerate(self.links):
            command = ["flower-supernode", *local, str(next(self.ports)), "--superlink", f"127.0.0.1:{link.port}"]
            self.spawn(f"client-{index}", command, index=index)
        (self.folder / "run").mkdir()
        (self.folder / "run/config.toml").write_text(f'[superlink.links]\naddress = "127.0.0.1:{self.port}"\ninsecure = true\n')
        self.spawn("run", ["flwr", "run", "app", "links", "--stream"])

    def mark_round(self, number: int) -> Mark:
        """Waits until the server has found the round correct. It ends at a wrong one."""
        self.wait(f"round {number} is correct", lambda: self.ends.read_text().count("\n") >= number)
        up = statistics.fmean(link.up.total_bytes for link in self.links)
        down = statistics.fmean(link.down.total_bytes for link in self.links)
        return Mark(float(self.ends.read_text().split()[number - 1]), number, up, down)


def kill_group(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def measure(options: argparse.Namespace, runtime: bool, secagg: bool) -> str:
    with tempfile.TemporaryDirectory(prefix="tributary-flower-") as folder, Parties(Path(folder), options, secagg) as parties:
        if runtime:
            parties.start_runtime()
        else:
            parties.start_streams()
        marks = [parties.mark_round(number) for number in range(1, options.rounds + 1)]
    busy = statistics.median(measure_busy_seconds(parties.links, a.time, b.time) for a, b in pairwise(marks))
    elapsed, _, up, down = ((end - start) / (options.rounds - 1) for start, end in zip(marks[0], marks[-1], strict=True))
    return f"{up / options.parameters:.2f}, {down / options.parameters:.2f} | {busy:.2f} s | {elapsed:.2f} s"


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--parameters", type=int, default=1_000_000, help="the size of the model (default: 1000000)")
    parser.add_argument("--rounds", type=int, default=6, help="the rounds, of which the first is left out (default: 6)")
    options = parser.parse_args()
    if options.parameters < 1 or options.rounds < 2:
        parser.error("--parameters must be at least 1, and --rounds at least 2")
    return options


def main() -> None:
    options = parse_options()
    # An orderly exit also ends Flower's processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    print("| Flower | bytes per parameter, up and down | time with a vector on some link | elapsed time of a round |")
    print("| --- | --- | --- | --- |", flush=True)
    try:
        for name, (runtime, secagg) in VARIANTS.items():
            say(f"{name}:")
            print(f"| {name} | {measure(options, runtime, secagg)} |", flush=True)
    except Failure as failure:
        sys.exit(f"error: {failure}")


if __name__ == "__main__":
    main()
