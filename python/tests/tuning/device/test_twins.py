"""Twin nodes with equal stand-in GPUs, whose tables differ in one long record. The aggregator must not tell them apart."""

from __future__ import annotations

import re
import tempfile
import unittest
from pathlib import Path

from ..test_merged import ANSWERS, FAMILIES, publish
from .federation import THIRD, TWINS, Federation

#: Every round computes every record.
JOB = "job new notes --epsilon 2 --set training.rounds=2 --set privacy.sampling_rate=1.0 --submit"
ONLY_TRAINING = "--unset evaluation"
TUNING = "--base base --context 128"
AS_ANSWERS = f"{TUNING} {ONLY_TRAINING}"
AS_DOCUMENTS = f"{AS_ANSWERS} --target answer --prompt '' --set data.max_windows_per_text=6"
NETWORK = (
    """--target part --family mlp --set 'data.features=[{kind="numeric", column="day", min=0.0, max=30.0}]' --unset model """
    """--set 'model={family="graph", inputs=[{shape=[1, 1]}], steps=[{op="linear", x=0, weight="w", bias="b"}], """
    """tensors=[{name="w", shape=[3, 1], initial={uniform=0.3}}, {name="b", shape=[3], initial={uniform=0.3}}]}'"""
)

CARD = f"""[columns]
question.about = "A question."
answer.about = "Its answer."
day.number = {{ min = 0, max = 30 }}
part.category.values = {list(ANSWERS)}
"""
ROWS = [
    {"question": f"what hit the {part} {day}", "answer": bird, "day": str(day), "part": part}
    for day in range(30)
    for part, bird in ANSWERS.items()
]
LONG_ROW = {**ROWS[0], "answer": "a gull " * 500}


class Twins(unittest.TestCase):
    def start(self, trainer: str) -> Federation:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        publish(FAMILIES["gpt_neox"], folder / "base")
        self.federation = self.enterContext(Federation(folder))
        self.federation.start({TWINS[0]: [*ROWS[1:], LONG_ROW], TWINS[1]: ROWS, THIRD: ROWS}, CARD, trainer)
        return self.federation

    def offer(self, options: str, capacity: int = 0) -> tuple[str, str]:
        """Returns a new job, and the twins' common answer. The job then waits for the third node."""
        federation = self.federation

        def answers(node: str) -> list[str]:
            return re.findall(r"accepted job|refused a job.*", federation.log(node))

        earlier, job = len(answers(TWINS[0])), federation.run(f"{JOB} {options}").split()[-1]
        for node, meters in federation.meters.items():
            meters.capacity, meters.peak = capacity, 0
            federation.approve(job, node)
        federation.wait_for(lambda: all(len(answers(node)) > earlier for node in TWINS))
        self.assertEqual(*map(answers, TWINS))
        return job, answers(TWINS[0])[-1]

    def train_within_the_trials_memory(self, options: str) -> tuple[str, int]:
        """Runs a job on GPUs without one byte more than the trial took. Returns the job's hash, and those bytes."""
        federation, (job, answer) = self.federation, self.offer(options)
        self.assertEqual(answer, "accepted job", federation.log(TWINS[0]))
        (needed,) = {meters.peak for meters in federation.meters.values()}
        for meters in federation.meters.values():
            meters.capacity, meters.waits, meters.backward_passes = needed, 0, 0
        federation.approve(job, THIRD)
        federation.wait_for(lambda: self.failing_twins() or federation.status(job)["state"] == "done")
        self.assertEqual(self.failing_twins(), [], federation.log(TWINS[0]))
        for meters in federation.meters.values():
            self.assertGreater(meters.backward_passes, 0)
            # An evaluation's batches have no backward pass by which to count them.
            if ONLY_TRAINING in options:
                print(f"{self.id()}: {meters.waits / meters.backward_passes:.1f} waits per batch")
                self.assertLessEqual(meters.waits, 10 * meters.backward_passes)
        return federation.status(job)["hash"], needed

    def failing_twins(self) -> list[str]:
        return [node for node in TWINS if re.search(f"{node}.*training-failed", self.federation.log("centre"))]

    def assert_refused(self, options: str, capacity: int) -> None:
        """The first refusal ends a job, so each twin gets its own."""
        federation = self.federation
        for node, meters in federation.meters.items():
            meters.capacity, job = capacity, federation.run(f"{JOB} {options}").split()[-1]
            federation.approve(job, node)
            federation.wait_for(lambda job=job: "shorter context" in str(federation.status(job)))
            self.assertRegex(federation.log(node), "(out of memory|memory ran out).*lower `microbatch`")

    def test_libtorch_trainer(self) -> None:
        federation = self.start("libtorch")
        self.train_within_the_trials_memory(f"{AS_DOCUMENTS} --set model.microbatch=4")
        self.train_within_the_trials_memory(f"{TUNING} --set model.microbatch=4")
        digest, needed = self.train_within_the_trials_memory(AS_ANSWERS)
        brief = " ".join(federation.run(f"node study show {digest}", TWINS[0]).split())
        self.assertIn("at the speed of this node's last trial", brief)
        self.assertRegex(federation.run(f"node model try {digest}", TWINS[0]), "(?s)libtorch on CUDA.*relative L2 norm")
        self.assert_refused(AS_ANSWERS, needed - 1)

    def test_custom_network(self) -> None:
        federation = self.start("libtorch")
        digest, _ = self.train_within_the_trials_memory(f"{NETWORK} {ONLY_TRAINING}")
        self.assertRegex(federation.run(f"node model try {digest}", TWINS[0]), "(?s)libtorch on CUDA.*relative L2 norm")

    def test_transformers_trainer(self) -> None:
        federation, node = self.start("transformers"), TWINS[0]
        _, needed = self.train_within_the_trials_memory(AS_ANSWERS)
        federation.meters[node].capacity = needed - 1
        federation.approve(federation.run(f"{JOB} {AS_ANSWERS}").split()[-1], node)
        federation.wait_for(lambda: len(re.findall("accepted job|refused a job", federation.log(node))) > 1)
        self.assertRegex(federation.log(node), "(?s)one record at a time.*memory ran out.*accepted job")

    def test_restarts_with_memory_for_short_records_only(self) -> None:
        federation = self.start("libtorch")
        job, _ = self.offer(AS_ANSWERS)
        for node, meters in federation.meters.items():
            meters.capacity = meters.peak // 2
            federation.kill_trainer(node)
        federation.approve(job, THIRD)
        federation.wait_for(lambda: all("out of memory" in federation.log(node) for node in TWINS))
        for node in TWINS:
            federation.daemons[node].kill()
            federation.daemons[node].wait()
            federation.serve("node", node)
        federation.wait_for(lambda: all("largest batch failed" in federation.log(node) for node in TWINS))
