"""Checks `tributary.simulate`: ``python test_run.py``.

Takes the program that came with the module, or the one that ``TRIBUTARY_SIMULATE`` names. A mock of it stands in where
only the reading of its progress is checked.
"""

import contextlib
import io
import json
import os
import signal
import subprocess
import tempfile
import threading
import time
import unittest
from pathlib import Path
from unittest import mock

import tributary
from toy import SCENARIO
from tributary import _messages, _program, _progress, _scenario, _toml
from tributary.federation._command import Output

TRANSLATIONS = {
    "to censor them, use --until 1825": "to censor them, use until=1825",
    "as in --breaks 30,90,365.": "as in breaks=[30, 90, 365].",
    "with --epsilon none, remove --records-per-person": "with epsilon=None, remove records_per_person=",
    "Surv(time, event) needs --family cox": "Surv(time, event) needs family='cox'",
    'Add --categorical "stage" to count each code': "Add categorical='stage' to count each code",
    "größer: --positive 1 or --keep COLUMN, which --target names": "größer: positive='1' or keep=[COLUMN], which target= names",
    "give --skip-rows totals,notes if they are\nno records": "give skip_rows='totals,notes' if they are\nno records",
    'draft the job with --keep "my --site", or use --from-cards': 'draft the job with keep=[\'my --site\'], or use from_cards=True',
    "Run `tributary job status --wait`. Then pass --again": "Run `tributary job status --wait`. Then pass again=True",
}
UNCHANGED = ['the value "a --b" is not listed', "first run `tributary convert` with --labels x, or with --codes x", "1--2", "--no-such"]
UNCHANGED.append("at a node, use --format jsonl")


def spelled(texts, code="test"):
    """The notes of a result, as Python shows them after a command has reported them under this code."""
    lines = "".join(json.dumps({"event": "note", "code": code, "text": text}) + "\n" for text in texts)
    environment = {**os.environ, _program.EVENTS: "convert"}
    done = subprocess.run([_program.find()], input=lines.encode(), env=environment, capture_output=True, check=True)
    output = Output(json.dumps({"notes": list(texts)}), 0, [json.loads(line) for line in done.stderr.splitlines()])
    return _messages.with_arguments(output.json()["notes"])


class Messages(unittest.TestCase):
    """The programs' messages name Python's arguments."""

    def test_options_become_arguments(self) -> None:
        self.assertEqual(spelled(TRANSLATIONS), list(TRANSLATIONS.values()))

    def test_quotations_and_commands_stay(self) -> None:
        self.assertEqual(spelled(UNCHANGED), UNCHANGED)

    def test_an_older_peers_text_stays(self) -> None:
        self.assertEqual(spelled(TRANSLATIONS, "uncoded"), list(TRANSLATIONS))

    def test_a_suggested_setting_keeps_its_key(self) -> None:
        setting = {"name": "set", "value": "a.b=N"}
        event = {"text": "[--set a.b=N]", "settings": [setting], "options": [{**setting, "start": 1, "end": 12}]}
        self.assertEqual(_messages.spell(event), "[settings={'a.b': N}]")
        self.assertEqual(_messages.as_argument("--set a.b=N"), "settings={'a.b': N}")

    def test_the_options_about_lists_are_spelled_as_arguments(self) -> None:
        self.assertEqual(_messages.as_argument("--list-format a=b=flags"), "list_format={'a=b': 'flags'}")
        self.assertEqual(_messages.as_argument("--empty-means-none y"), "empty_means_none='y'")

    def test_a_warning_has_its_code(self) -> None:
        with self.assertWarns(tributary.TributaryWarning) as caught:
            _messages.warn(Output(events=[{"event": "warning", "code": "no_noise", "text": "a"}]).warnings)
        self.assertEqual((caught.warning.code, str(caught.warning)), ("no_noise", "a"))

    def test_the_option_parser_names_arguments(self) -> None:
        for options, complaint in [({"rounds": "x"}, "invalid value 'x' for 'rounds'"), ({"a_b": 1}, "unexpected argument 'a_b'")]:
            with self.assertRaisesRegex(tributary.SimulationError, f"^{complaint}.*\nOptions are those of `tributary run --help`"):
                tributary.simulate(SCENARIO, progress=False, **options)


class MockProgram(unittest.TestCase):
    """What a program says, without one."""

    def call(self, script, display=None):
        with tempfile.TemporaryDirectory() as folder:
            program = Path(folder, "mock-simulate")
            program.write_text(f"#!/bin/sh\n{script}\n", encoding="utf-8")
            program.chmod(0o755)
            with mock.patch.dict(os.environ, {_program.VARIABLE: str(program)}):
                display = display or Heard()
                _program.call("run", Path("s.toml"), Path("-o"), {"no_comparisons": True, "rounds": None}, display)
                return display

    def test_events_are_told_from_what_else_is_said(self):
        heard = self.call(
            """echo "$*" >&2
            echo '{"event":"doing","text":"preparing tables"}' >&2
            echo '{"event":"warning","text":"use --a-b","options":[{"name":"a-b","start":4,"end":9,"value":true}]}' >&2
            printf '{"event":"round","round":7,"of":60,"agen' >&2; sleep 0.1; echo 'cies":50,"epsilon":0.412,"loss":0.6931}' >&2
            printf 'no end of line' >&2"""
        )
        words = "tributary run --no-comparisons --progress=json --out=-o -- s.toml"
        self.assertEqual(heard.said, [words, "warning: use a_b=True", "no end of line"])
        self.assertEqual((heard.done, heard.of, heard.status), (7, 60, "50 agencies, epsilon 0.41, loss 0.693"))
        self.assertEqual(self.call("echo a >&2").said, ["a"])
        self.assertTrue(heard.closed)

    def test_a_failure_has_the_words_of_the_program(self):
        with self.assertRaises(tributary.SimulationError) as caught:
            self.call("""echo note >&2; echo '{"event":"error","code":"scenario","text":"toy.toml: seed is missing"}' >&2; exit 3""")
        self.assertEqual((str(caught.exception), caught.exception.code), ("toy.toml: seed is missing", 3))
        self.assertEqual(caught.exception.error_code, "scenario")
        with self.assertRaisesRegex(tributary.SimulationError, "SIGKILL"):
            self.call("kill -9 $$")

    def test_an_interruption_ends_the_program(self):
        heard = Heard()

        def interrupt():
            while not heard.said:
                time.sleep(0.01)
            signal.raise_signal(signal.SIGINT)

        threading.Thread(target=interrupt).start()
        with self.assertRaises(KeyboardInterrupt):
            self.call("echo $$ >&2; exec sleep 60", heard)
        with self.assertRaises(ProcessLookupError):
            os.kill(int(heard.said[0]), 0)

    def test_progress_is_a_few_lines_in_a_log(self):
        lines = _progress.Lines()
        lines.say = mock.Mock()
        for number in range(1, 100):
            lines.take({"event": "cell", "done": number, "of": 99})
            lines.draw()
        lines.take({"event": "end", "out": "o"})
        lines.close()
        self.assertEqual([call.args[0] for call in lines.say.call_args_list], ["1 of 99", "99 of 99"])

    def test_a_missing_program_is_told(self):
        with mock.patch.dict(os.environ, {_program.VARIABLE: "/nowhere"}):
            self.assertRaisesRegex(FileNotFoundError, "TRIBUTARY_SIMULATE names /nowhere", _program.find)
        with mock.patch.dict(os.environ), mock.patch.object(_program, "_places", lambda: []):
            os.environ.pop(_program.VARIABLE, None)
            self.assertRaisesRegex(FileNotFoundError, "install the package", _program.find)


class Heard(_progress.Display):
    """Keeps what it is told."""

    shown, closed = True, False

    def __init__(self):
        super().__init__()
        self.said = []

    def say(self, line):
        self.said.append(line)

    def close(self):
        self.closed = True


class Frame:
    """Stands in for a data frame."""

    def to_csv(self, path, index):
        Path(path).write_text(f"x\n1\n{index}", encoding="utf-8")


class Files(unittest.TestCase):
    def test_settings_are_written_as_toml(self):
        class Network:
            def to_dict(self):
                return {"family": "graph", "steps": [{"kind": "map"}, {"of": [1, 2]}]}

        text = _toml.dumps(
            {
                "a": 'quoted "\\\n\x7f é',
                "left out": None,
                "b c": [True, 1, 1e-6],
                "vary": [{"training.rounds": [1, 2]}],
                "model": Network(),
                "x": {"y": {"path": Path("/a")}},
            }
        )
        expected = """a = "quoted \\"\\\\\\n\\u007f é"
"b c" = [true, 1, 1e-06]
vary = [
  { training.rounds = [1, 2] },
]

[model]
family = "graph"
steps = [
  { kind = "map" },
  { of = [1, 2] },
]

[x]

[x.y]
path = "/a"
"""
        self.assertEqual(text, expected)
        self.assertRaisesRegex(TypeError, "object", _toml.dumps, {"a": object()})
        self.assertRaisesRegex(TypeError, "only as `partition.table`", _toml.dumps, {"partition": {"x": {0: 1}}})
        module = mock.Mock(spec=["forward"])
        self.assertRaisesRegex(TypeError, "what tributary.export", _toml.dumps, {"model": module})

    def test_a_scenario_names_files_as_python_does(self):
        with tempfile.TemporaryDirectory() as folder:
            out = Path(folder, "out")
            partition = {"table": Frame(), "test": "test.csv", "agencies": 9}
            file = _scenario.file({"job": "job.toml", "seed": 1, "partition": partition}, out)
            text = file.read_text(encoding="utf-8")
            here = os.getcwd()
            for line in (f'job = "{here}/job.toml"', 'table = "table.csv"', f'test = "{here}/test.csv"'):
                self.assertIn(line, text)
            self.assertIn("False", file.with_name("table.csv").read_text(encoding="utf-8"))
            frame = Frame()
            frame.index = mock.Mock(names=["patient"])
            _scenario.file({"job": "job.toml", "seed": 1, "partition": {"table": frame}}, out)
            self.assertIn("True", file.with_name("table.csv").read_text(encoding="utf-8"))

    def test_what_is_given_replaces_no_file_of_the_same_name(self):
        with tempfile.TemporaryDirectory() as folder:
            own = [Path(folder, name) for name in ("job.toml", "scenario.toml", "table.csv", "test.csv")]
            for file in own:
                file.write_text("mine", encoding="utf-8")
            scenario = {"job": {"name": "toy"}, "partition": {"table": Frame(), "test": Frame()}}
            # The second time as in a notebook whose cell is run again.
            files = {_scenario.file(scenario, Path(folder)) for _ in range(2)}
            self.assertEqual([file.read_text(encoding="utf-8") for file in own], ["mine"] * 4)
            (given,) = files
            self.assertEqual({file.name for file in given.parent.iterdir()}, {file.name for file in own})


class Simulations(unittest.TestCase):
    def test_a_scenario_becomes_tables(self):
        with tempfile.TemporaryDirectory() as folder:
            out = Path(folder, "out")
            run = tributary.simulate(SCENARIO, out, rounds=3, progress=False, trainer="reference")
            self.assertEqual((run.folder, run.summary["training_rounds"]), (out, 3))
            self.assertEqual(list(run.curve["round"]), [1, 2, 3, 4])
            self.assertEqual(list(run.curve["epsilon"]), list(run.rounds["epsilon"]))

            # Whoever interrupts a second run must not take the first for it.
            class Interrupting(Heard):
                def take(self, event):
                    if event["event"] == "round":
                        raise KeyboardInterrupt

            file = out / "from-python" / "scenario.toml"
            with mock.patch("tributary.run.display", lambda _: Interrupting()):
                self.assertRaises(KeyboardInterrupt, tributary.simulate, file, out, rounds=5)
            self.assertRaises(FileNotFoundError, tributary.Run, out)

    def test_an_interrupted_call_without_a_folder_goes_on(self):
        many = {**SCENARIO, "synthetic": {**SCENARIO["synthetic"], "records": 3000}}
        options = {"rounds": 400, "trainer": "reference", "no_comparisons": True}
        whole = tributary.simulate(many, progress=False, **options)

        earlier = set(_scenario._made)

        class Interrupting(Heard):
            def take(self, event):
                (folder,) = map(Path, _scenario._made - earlier)
                if event["event"] == "round" and (folder / ".simulate" / "rounds" / "rounds.jsonl").exists():
                    raise KeyboardInterrupt

        with mock.patch("tributary.run.display", lambda _: Interrupting()):
            self.assertRaises(KeyboardInterrupt, tributary.simulate, many, **options)
        with contextlib.redirect_stderr(io.StringIO()) as told:
            run = tributary.simulate(many, progress=False, **options)
        self.assertIn("note: resuming from round", told.getvalue())
        model = "model.safetensors"
        self.assertEqual((run.folder / model).read_bytes(), (whole.folder / model).read_bytes())

    def test_progress_shows_the_loss_and_the_summary_is_the_commands(self):
        with contextlib.redirect_stderr(io.StringIO()) as told:
            run = tributary.simulate(SCENARIO, trainer="reference", no_comparisons=True)
        self.assertIn(f"loss {run.summary['test_log_loss']:.3f}\n", told.getvalue())
        words = ["run", run.folder / "from-python/scenario.toml", "--out", run.folder, "--trainer=reference", "--no-comparisons"]
        printed = subprocess.run([_program.find(), *words], check=True, capture_output=True, text=True).stdout
        summary = printed.partition("\nrounds  ")[0]
        self.assertTrue("\nprivacy  " in summary and told.getvalue().endswith(f"{summary}\nresults    {run.folder}/report.html\n"), told.getvalue())
        result, rest = summary.splitlines()[:2]
        report = (run.folder / "report.html").read_text(encoding="utf-8")
        self.assertIn(f"<h1>{result}</h1>", report)
        self.assertIn(rest, report)

    def test_what_to_look_at_again_is_told(self):
        wide = [{**feature, "max": 4e6} for feature in SCENARIO["job"]["data"]["features"]]
        job = {**SCENARIO["job"], "data": {**SCENARIO["job"]["data"], "features": wide}}
        with contextlib.redirect_stderr(io.StringIO()) as told:
            tributary.simulate({**SCENARIO, "job": job}, progress=False, trainer="reference", no_comparisons=True)
        self.assertIn("note: noise dominates the estimated variance of x1, x2, so", told.getvalue())

    def test_mistakes_are_told_in_the_words_of_the_program(self):
        with self.assertRaisesRegex(tributary.SimulationError, "unknown field `sede`, did you mean `seed`?"):
            tributary.simulate({**SCENARIO, "sede": 1}, progress=False)
        with self.assertRaisesRegex(tributary.SimulationError, "training.rounds"):
            tributary.simulate(SCENARIO, rounds=0, progress=False)


if __name__ == "__main__":
    unittest.main()
