"""Plays the central team and each agency's IT staff: sets up, starts and stops an aggregator and its nodes."""

import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

AGENCIES = ("north", "south", "west")
CODEBOOK = """\
title = "Handwritten digits"
columns.x.array = { shape = [64], min = 0, max = 1 }
columns.y.number = { min = 0, max = 9 }
"""


def run(command: str) -> str:
    """Runs a command of `tributary`, and returns its output."""
    done = subprocess.run(["tributary", *command.split()], capture_output=True, text=True, timeout=600, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"`tributary {command}` failed:\n{done.stdout}{done.stderr}")
    return done.stdout.strip()


@contextmanager
def start_daemon(name: str, command: str) -> Iterator[None]:
    """Runs a daemon until the `with` block ends. After an error, it prints the end of the daemon's log."""
    log = Path(f"{name}.log")
    with log.open("wb") as output:
        process = subprocess.Popen(["tributary", *command.split()], stdout=output, stderr=output)
    try:
        yield
    except Exception:
        print(f"--- {log}", *log.read_text(errors="replace").splitlines()[-5:], sep="\n", file=sys.stderr)
        raise
    finally:
        try:
            process.terminate()
            process.wait(timeout=30)
        finally:
            process.kill()


@contextmanager
def start_federation() -> Iterator[str]:
    """Serves the files AGENCY.npz of the current folder, and gives the researcher the identity `ada`."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    Path("digits.card.toml").write_text(CODEBOOK)
    with ExitStack() as daemons:
        run(f"aggregator init --data-dir aggregator --listen {address}")
        daemons.enter_context(start_daemon("aggregator", "aggregator serve --data-dir aggregator"))
        run("aggregator status --data-dir aggregator --wait")
        run(f"""aggregator invite --data-dir aggregator {" ".join(AGENCIES)}
            --researcher ada --codebook digits.card.toml""")
        for agency in AGENCIES:
            run(f"""node setup invitations/{agency}.invitation --data-dir {agency} --no-input --no-serve
                --path {agency}.npz --dataset digits --preset trial --min-survivors 3 --permission GRU
                --contact data@{agency}.example --steward jane --steward-key {agency}-jane.key --no-passphrase""")
            run(f"node policy allow --data-dir {agency} --own-networks")
        # Real agencies compare this fingerprint of their public keys with each other before they trust it.
        roster = run(f"node peers roster --data-dir {AGENCIES[0]} --quiet")
        for agency in AGENCIES:
            daemons.enter_context(start_daemon(agency, f"node setup --data-dir {agency} --no-input --roster {roster}"))
        run("connect --invitation invitations/ada.invitation --identity ada")
        run("aggregator doctor --data-dir aggregator --wait")
        yield address
