"""Checks simulations whose networks a cluster trains: ``python test_cluster.py``.

Takes the same program as ``test_run.py``, with ``tributary-trainer`` beside it. The cluster is Dask's own on this machine.
"""

import importlib.util
import os
import signal
import socket
import unittest
from unittest import mock

import tributary
from toy import JOB, SCENARIO
from tributary import _program, _progress
from tributary.cluster import frames, worker

#: A network of one's own, as ``tributary.export`` makes it.
NETWORK = tributary.Network(
    inputs=[{"shape": [1, 2]}],
    steps=[
        {"op": "linear", "x": 0, "weight": "first.weight", "bias": "first.bias"},
        {"op": "map", "x": 1, "f": "tanh"},
        {"op": "linear", "x": 2, "weight": "last.weight", "bias": "last.bias"},
    ],
    tensors=[
        {"name": "first.weight", "shape": [8, 2], "initial": {"uniform": 0.5}},
        {"name": "first.bias", "shape": [8], "initial": {"uniform": 0.5}},
        {"name": "last.weight", "shape": [1, 8], "initial": {"uniform": 0.3}},
        {"name": "last.bias", "shape": [1], "initial": {"uniform": 0.3}},
    ],
)


#: The same each time, with a network that a program of its own trains.
OWN = {**SCENARIO, "job": {**JOB, "model": NETWORK}}


class Killing(_progress.Display):
    """Kills a process after the first round."""

    shown = True

    def __init__(self, process):
        super().__init__()
        self.process = process

    def take(self, event):
        if event["event"] == "round" and self.process:
            os.kill(self.process, signal.SIGKILL)
            self.process = None


class Trainers(unittest.TestCase):
    def test_a_refusal_names_the_machine(self):
        compute = {"threads": 1, "device": "cpu", "precision": "full", "microbatch": None, "sums": 0}
        start = frames.write({"version": 0, "compute": compute, "assets": None})
        self.addCleanup(worker.end, "test")
        answer = frames.header(worker.answer("test", start, frames.write({})))
        self.assertRegex(answer["Refused"]["Other"], f"^{socket.gethostname()}: .*version 0 was requested")


@unittest.skipUnless(importlib.util.find_spec("distributed"), "Dask is not installed")
class Clusters(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        from distributed import Client, LocalCluster

        cluster = LocalCluster(n_workers=2, threads_per_worker=1, host="127.0.0.1", dashboard_address=None)
        cls.addClassCleanup(cluster.close)
        cls.client = Client(cluster)
        cls.addClassCleanup(cls.client.close)

    def test_the_model_is_that_of_one_machine_though_a_worker_is_lost(self):
        lost, models = min(self.client.run(os.getpid).values()), []
        for cluster, killed in ((None, None), (self.client, lost)):
            with mock.patch("tributary.run.display", lambda _, killed=killed: Killing(killed)):
                run = tributary.simulate(OWN, cluster=cluster, no_comparisons=True)
            models.append((run.folder / "model.safetensors").read_bytes())
        self.assertEqual(*models)
        self.assertNotIn(lost, self.client.run(os.getpid).values())

    def test_what_a_cluster_lacks_is_told_before_anything_starts(self):
        def name(program):
            os.environ["TRIBUTARY_SIMULATE"] = program

        self.client.run(name, "/nowhere")
        self.addCleanup(self.client.run, name, str(_program.find()))
        with self.assertRaisesRegex(RuntimeError, r"(\d) of \1 workers cannot train.*/nowhere"):
            tributary.simulate(OWN, cluster=self.client)


if __name__ == "__main__":
    unittest.main()
