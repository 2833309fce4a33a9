"""Runs the code blocks of the guide "Run an experiment" as they stand, including those for three real daemons.

Needs PyTorch, scikit-learn, Flower Datasets, and all of Tributary's programs beside ``TRIBUTARY_SIMULATE``.
"""

import contextlib
import io
import os
import re
import signal
import socket
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import numpy
import torch

GUIDE = Path(__file__).resolve().parents[3] / "docs/train/experiments.md"
#: The aggregator's address in the guide, which the test replaces with a free one.
ADDRESS = "127.0.0.1:7443"
#: The most seconds that one block may take on a busy machine.
BLOCK_SECONDS = 600


def free_address():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


def time_out(*_):
    raise TimeoutError(f"a block of the guide took more than {BLOCK_SECONDS} seconds")


@contextlib.contextmanager
def open_shell():
    """Provides a function that runs commands in one bash, and returns their output. At the end, it stops the shell's daemons."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(["bash", "-e", "-o", "pipefail"], text=True, start_new_session=True, **pipes) as shell:

        def run(commands):
            # The commands must not read the following ones as their input.
            print(f"{{\n{commands}}} < /dev/null\necho END OF BLOCK", file=shell.stdin, flush=True)
            output = ""
            for line in shell.stdout:
                if line.endswith("END OF BLOCK\n"):
                    return output
                output += line
            raise AssertionError(f"these commands failed:\n{commands}\n{output}")

        try:
            yield run
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)


class Guide(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.enterClassContext(contextlib.chdir(folder))
        path = f"{Path(os.environ['TRIBUTARY_SIMULATE']).parent}{os.pathsep}{os.environ['PATH']}"
        variables = {"PATH": path, "MPLBACKEND": "agg", "FLWR_TELEMETRY_ENABLED": "0", "HF_HUB_OFFLINE": "1"}
        cls.enterClassContext(mock.patch.dict(os.environ, variables, XDG_CACHE_HOME=folder, XDG_CONFIG_HOME=folder))
        cls.addClassCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, time_out))
        cls.addClassCleanup(signal.alarm, 0)
        cls.text, cls.names = GUIDE.read_text(encoding="utf-8"), {}
        with open_shell() as run, contextlib.redirect_stdout(io.StringIO()) as printed:
            for language, code in re.findall(r"^```(python|sh)\n(.*?)^```", cls.text, re.MULTILINE | re.DOTALL):
                signal.alarm(BLOCK_SECONDS)
                if language == "python":
                    exec(code, cls.names)  # noqa: S102
                else:
                    print(run(code.replace(ADDRESS, free_address())))
        cls.printed = printed.getvalue()

    def accuracy(self, module):
        with torch.no_grad():
            return (module(torch.tensor(self.names["x_test"]).float()).argmax(1).numpy() == self.names["y_test"]).mean()

    def test_one_call_trains_the_module(self):
        summary = self.names["fitted"].run.summary
        self.assertEqual(len(summary["agencies"]), 20)
        self.assertAlmostEqual(summary["test_accuracy"], float(re.search(r"```text\naccuracy (\S+)", self.text)[1]), delta=0.02)
        self.assertTrue(self.names["fitted"].report.is_file())

    def test_the_sweep_has_the_rows_and_plots_of_the_guide(self):
        table = self.names["results"].table
        shown = re.findall(r"^\d +(fed\w+) +(\w+) +(\S+)", self.text, re.MULTILINE)
        self.assertEqual([row[:2] for row in shown], list(zip(table["algorithm"], table["privacy_unit"], strict=True)))
        numpy.testing.assert_allclose(table["accuracy"], [float(row[2]) for row in shown], atol=0.03)
        self.assertEqual(set(table["seeds"]), {3})
        for name in ("rounds.png", "epsilon.png"):
            self.assertTrue(Path(name).read_bytes().startswith(b"\x89PNG"))

    def test_flowers_partitions_become_the_agencies(self):
        fitted, partitioner = self.names["partitioned"], self.names["partitioner"]
        summary = fitted.run.summary
        self.assertEqual(list(summary["declared_records"].values()), [len(partitioner.load_partition(at)) for at in range(20)])
        self.assertAlmostEqual(summary["test_accuracy"], self.accuracy(fitted.module), places=5)
        self.assertGreater(summary["test_accuracy"], 0.85)

    def test_batch_normalisation_has_a_score_at_each_agency(self):
        scores = self.names["ordinary"].run.agency_scores
        self.assertEqual(list(scores["agency"]), ["north", "south", "west"])
        self.assertGreater(scores["f1"].min(), 0.9)
        self.assertFalse(self.names["ordinary"].runs_at_nodes)

    def test_the_callback_stops_the_run(self):
        accuracies = [float(each) for each in re.findall(r"^round \d+: .* accuracy (\S+)$", self.printed, re.MULTILINE)]
        self.assertIn(len(accuracies), range(2, 20))
        self.assertLessEqual(max(accuracies[:-1]), 0.8)
        self.assertGreaterEqual(self.names["stopped"].run.summary["test_accuracy"], 0.8)

    def test_the_strategy_learns_in_fixed_steps(self):
        signed = self.names["signed"]
        self.assertGreater(signed.run.summary["test_accuracy"], 0.8)
        torch.manual_seed(1)
        steps = (signed.module[2].weight - self.names["network"]()[2].weight).detach().numpy() / 0.03
        numpy.testing.assert_allclose(steps, steps.round(), atol=1e-3)

    def test_both_algorithms_learn_at_three_real_daemons(self):
        self.assertGreater(self.accuracy(self.names["private"].module), 0.5)
        self.assertGreater(self.accuracy(self.names["averaged"].module), 0.9)
        self.assertEqual(self.printed.count("jane approved"), 6)
        for agency in ("north", "south", "west"):
            self.assertIn(f"agency={agency} aggregator=https://127.0.0.1:", Path(f"{agency}.log").read_text(encoding="utf-8"))
        self.assertRegex(self.printed, r"current rows +479\n +declared records \(public\) +600\n")


if __name__ == "__main__":
    unittest.main()
