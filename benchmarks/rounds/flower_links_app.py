"""The Flower app that `flower_links.py` copies into a folder, beside `secagg/flower_app.py`. Its settings are in the environment.

Flower's deployment runtime imports `client` and `server`. Run as a program, this is a party of the older gRPC interface.
"""

from __future__ import annotations

import json
import os
import time

import flower_app  # type: ignore[import-not-found, unused-ignore]
import numpy as np
from flwr.client import Client, ClientApp, start_client
from flwr.client.mod import secaggplus_mod
from flwr.common import Context, NDArrays, Scalar
from flwr.server import Grid, LegacyContext, ServerApp, ServerConfig, start_server
from flwr.server.strategy import FedAvg
from flwr.server.workflow import DefaultWorkflow, SecAggPlusWorkflow
from numpy.typing import NDArray

SETTINGS = json.loads(os.environ["TRIBUTARY_BENCH_SETTINGS"])
CLIENTS: int = SETTINGS["clients"]
PARAMETERS: int = SETTINGS["parameters"]
CONFIG = ServerConfig(num_rounds=SETTINGS["rounds"])

# Its strategy waits for this many clients, and counts the rounds that have them all.
flower_app.CLIENTS = CLIENTS


def draw_noise(index: int) -> NDArray[np.float32]:
    return np.random.default_rng(index % CLIENTS).random(PARAMETERS, dtype=np.float32)


class AddDistinct(flower_app.AddConstant):  # type: ignore[misc, unused-ignore]
    """Also adds noise that cancels in the sum, because a SuperLink does not fetch an array that it already has."""

    def fit(self, parameters: NDArrays, config: dict[str, Scalar]) -> tuple[NDArrays, int, dict[str, Scalar]]:
        (vector,), examples, metrics = super().fit(parameters, config)
        return [vector + draw_noise(SETTINGS["index"]) - draw_noise(SETTINGS["index"] + 1)], examples, metrics


def build_client(context: Context) -> Client:
    built: Client = AddDistinct().to_client()
    return built


def build_strategy() -> FedAvg:
    """Returns a strategy that checks each round, and then appends the time to a file."""
    strategy = flower_app.Checked(PARAMETERS)

    def check(number: int, arrays: NDArrays, _config: dict[str, Scalar]) -> None:
        if strategy.complete_rounds != number:
            raise RuntimeError(f"round {number} lacks a client")
        error = float(np.abs(arrays[0] - flower_app.STEP * number).max())
        # The error of quantisation adds up over the rounds.
        if not error <= flower_app.TOLERANCE * number:
            raise RuntimeError(f"the aggregate of round {number} is off by {error}")
        if number > 0:
            with open(SETTINGS["ends"], "a") as ends:
                ends.write(f"{time.monotonic()}\n")

    strategy.evaluate_fn = check
    return strategy  # type: ignore[no-any-return, unused-ignore]


def train(grid: Grid, context: Context) -> None:
    fit = SecAggPlusWorkflow(num_shares=CLIENTS, reconstruction_threshold=CLIENTS - 1) if SETTINGS["secagg"] else None
    DefaultWorkflow(fit_workflow=fit)(grid, LegacyContext(context=context, config=CONFIG, strategy=build_strategy()))


client = ClientApp(client_fn=build_client, mods=[secaggplus_mod] if SETTINGS["secagg"] else [])
server = ServerApp()
server.main()(train)

if __name__ == "__main__":
    if SETTINGS["index"] is None:
        start_server(server_address=SETTINGS["address"], config=CONFIG, strategy=build_strategy())
    else:
        start_client(server_address=SETTINGS["address"], client_fn=build_client, insecure=True)
