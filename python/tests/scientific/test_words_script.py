"""Compares docs/reference/words.py with `tributary predict` on untidy tables, for shared and adapted models."""

import contextlib
import csv
import io
import json
import os
import random
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import pandas

PROGRAM = Path(os.environ["TRIBUTARY_SIMULATE"]).with_name("tributary")
SCRIPT = Path(__file__).resolve().parents[3] / "docs/reference/words.py"
INPUTS = ["narrative", "history", "age", "dose", "smoker", "ward"]
PARTS = {"arm": "elbow wrist", "leg": "knee ankle", "head": "scalp neck", "back": "spine lumbar"}
CARD = """
title = "Reports"
columns.narrative = { about = "Free text.", missing = ["not recorded"] }
columns.history.codes = {}
columns.age = { number = { min = 0, max = 90, coded = { "90+" = 90 } }, missing = ["999", "unknown"] }
columns.dose.number = { min = 0, max = 2000 }
columns.smoker.category.values = ["yes", "no"]
columns.ward = { category = { values = ["East Wing", "west", "7"], codes = ["1", "2", "3"] }, missing = ["9"] }
columns.admitted.category.values = ["yes", "no"]
columns.part.category.values = ["arm", "leg", "head"]
columns.symptoms.codes.values = ["fever", "rash"]
"""
#: Other spellings of each input's cells.
UNTIDY = {
    "narrative": ["", "NA", " n/a ", "Not  Recorded", "None", "Knee\r\nand, \"rash\"", "ＦＥＶＥＲ Rücken 膝が痛い", "[1, 2]", "-7", "\ufeffelbow", "scalp " * 30_000],
    "history": ["", "none", "[]", "i10 E11.9", '["I10", null]', "{E11.9,NULL}", "('I10',)", 'c("I10", "J18")', "[np.str_('I10')]", "[X]Depression", "'I10', 'J18'", "[4.10 4.1]"],
    "age": ["", "999", "999.0", " UNKNOWN", "90+", "120", "-3", "4e1", "４２", "True", "#DIV/0!", "-", ".", "NaN", "12 %", "-7", "-7.0"],
    "dose": ["1,234.5", "1 234", ".5", "+12", "null", "55"],
    "smoker": ["True", "FALSE", "1", "0.0", "Y", " YES ", "maybe", "NA", "", "no\u00a0"],
    "ward": ["1", "01", "2.0", "9", "east  wing", "WEST", "7.0", "3", "north", ""],
}


def draw_rows(count, seed, parts=("arm", "leg", "head")):
    chance, rows = random.Random(seed), []
    for _ in range(count):
        part, age, smokes = chance.choice(parts), chance.randrange(90), chance.random() < 0.4
        symptoms = [code for code in ("fever", "rash") if chance.random() < 0.3]
        history = chance.sample(["I10", "E11.9", "J18", "K21.0"], chance.randrange(3))
        rows.append({
            "narrative": f"Pain in the {chance.choice(PARTS[part].split())} on day {chance.randrange(30)}, {' and '.join(symptoms)}",
            "history": ";".join(history) or "none",
            "age": age if chance.random() < 0.9 else 999,
            "dose": round(chance.uniform(0, 2000), 1),
            "smoker": "yes" if smokes else "no",
            "ward": chance.choice("1239"),
            "admitted": "yes" if chance.random() < age / 150 + smokes / 4 + ("I10" in history) / 4 else "no",
            "part": part,
            "symptoms": ";".join(symptoms) or "none",
        })
    return rows


def to_csv(rows, **dialect):
    text = io.StringIO()
    writer = csv.DictWriter(text, list(rows[0]), **dialect)
    writer.writeheader()
    writer.writerows(rows)
    return text.getvalue()


def keep(rows, columns):
    return [{column: row[column] for column in columns} for row in rows]


def call(words):
    done = subprocess.run([PROGRAM, *words.split()], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, f"{words}\n{done.stdout}{done.stderr}"


def run_script(model, table):
    return subprocess.run([sys.executable, SCRIPT, model], input=table, capture_output=True, check=False)


def train(name, targets, options=""):
    """Trains the model NAME, and adapts it as NAME-adapted. The agency has a class of its own, and few labels of two targets."""
    columns = [*INPUTS, *targets]
    Path(f"{name}.csv").write_text(to_csv(keep(draw_rows(600, seed=1), columns)), encoding="utf-8")
    card = (line for line in CARD.splitlines() if not line.startswith("columns") or line.split()[0].split(".")[1] in columns)
    Path(f"{name}.card.toml").write_text("\n".join(card), encoding="utf-8")
    named = " ".join(f"--target {target}" for target in targets)
    call(f"new {name}.csv {named} --text narrative --missing -7 --missing dose=55 --epsilon 8 --out {name}-job {options}")
    call(f"run {name}-job/scenario.toml --rounds 8 --no-comparisons --out {name}")
    own = keep(draw_rows(120, seed=2, parts=["arm"] * 8 + ["leg", "back"]), columns)
    if len(targets) > 1:
        for at, row in enumerate(own):
            row["symptoms"] = row["symptoms"] if at < 20 else ""
            row["urgent"] = ("yes" if "fever" in row["narrative"] else "no") if at < 40 else ""
    Path(f"{name}-own.csv").write_text(to_csv(own), encoding="utf-8")
    call(f"model adapt {name} {name}-own.csv {'--target urgent' * (len(targets) > 1)} --strength 0.5 --out {name}-adapted")


def edit_metadata(model, key, change):
    """Returns the path of a copy in which ``change`` has edited one JSON entry of the metadata."""
    content = Path(model, "model.safetensors").read_bytes()
    end = 8 + int.from_bytes(content[:8], "little")
    header = json.loads(content[8:end])
    value = json.loads(header["__metadata__"].get(f"tributary.{key}", "{}"))
    change(value)
    header["__metadata__"][f"tributary.{key}"] = json.dumps(value)
    text = json.dumps(header).encode()
    Path("edited.safetensors").write_bytes(len(text).to_bytes(8, "little") + text + content[end:])
    return "edited.safetensors"


class Script(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.enterClassContext(contextlib.chdir(cls.enterClassContext(tempfile.TemporaryDirectory())))
        train("binary", ["admitted"])
        train("classes", ["part"], "--set model.hidden=[4]")
        train("several", ["admitted", "part", "symptoms"])
        cls.tidy = keep(draw_rows(20, seed=3), INPUTS)

    def assert_agrees(self, model, table):
        Path("new.csv").write_bytes(table)
        call(f"predict new.csv --model {model} --out expected.csv")
        done = run_script(model, table)
        self.assertEqual(done.returncode, 0, done.stderr)
        pandas.testing.assert_frame_equal(pandas.read_csv(io.BytesIO(done.stdout)), pandas.read_csv("expected.csv"), atol=1e-4, check_dtype=False)

    def assert_refuses(self, model, table, cause):
        done = run_script(model, table)
        self.assertEqual((done.returncode, done.stdout), (1, b""))
        self.assertRegex(done.stderr.decode(), rf"\Aerror: .*{cause}.*\n\Z")

    def test_untidy_cells_are_read_alike(self):
        rows = [self.tidy[at] | {column: cell} for column, cells in UNTIDY.items() for at, cell in enumerate(cells)]
        table = to_csv([*self.tidy, *rows, dict.fromkeys(INPUTS, ""), self.tidy[0]]).encode()
        for name in ("binary", "classes", "several"):
            for model in (name, f"{name}-adapted"):
                with self.subTest(model):
                    self.assert_agrees(model, table)

    def test_the_rules_that_a_draft_infers_are_applied(self):
        rows = keep(draw_rows(600, seed=4), ["narrative", "age", "dose", "admitted"])
        for row in rows[::9]:
            row["dose"] = "<5"
        Path("plain.csv").write_text(to_csv(rows), encoding="utf-8")
        call("new plain.csv --target admitted --text narrative --epsilon 8 --out plain-job")
        scenario = Path("plain-job/scenario.toml").read_text(encoding="utf-8")
        self.assertTrue("[tables.columns.age]" in scenario and "[tables.columns.dose]" in scenario, scenario)
        call("run plain-job/scenario.toml --rounds 8 --no-comparisons --out plain")
        call("model adapt plain plain.csv --strength 0.5 --out plain-adapted")
        for model in ("plain", "plain-adapted"):
            self.assert_agrees(model, to_csv([*rows[:40], rows[0] | {"age": "999.0"}]).encode())

    def test_a_mapping_of_names_values_and_units_is_applied(self):
        cells = zip(self.tidy, ["s", "S", "n", "ex", "", "NA"] * 3)
        table = to_csv([row | {"tobacco": cell, "months": at * 50 - 1} for at, (row, cell) in enumerate(cells)]).encode()
        for others in ({}, {"default": "no"}, {"keep_others": True}):
            rules = {
                "age": {"from": "months", "missing": ["-1"], "scale": 0.1, "offset": 2},
                "smoker": {"from": "tobacco", "values": {"s": "yes", "n": "no"}, **others},
            }
            with self.subTest(others):
                self.assert_agrees(edit_metadata("binary", "reading", lambda value, rules=rules: value["tables"].update(columns=rules)), table)

    def test_files_of_spreadsheets_are_read_alike(self):
        plain = to_csv(self.tidy)
        with_commas = [row | {"dose": str(row["dose"]).replace(".", ",")} for row in self.tidy]
        tables = {
            "byte order mark": plain.encode("utf-8-sig"),
            "UTF-16 with tabs": to_csv(self.tidy, delimiter="\t").encode("utf-16"),
            "decimal commas": to_csv(with_commas, delimiter=";").encode(),
            "other header": plain.replace("narrative,history", " Narrative ,HISTORY", 1).encode(),
            "blank lines": plain.replace("\r\n", "\n\n", 3).encode() + b" \n",
            "stated delimiter": b"sep=;\r\n" + to_csv(self.tidy, delimiter=";").encode(),
        }
        for name, table in tables.items():
            with self.subTest(name):
                self.assert_agrees("several-adapted", table)

    def test_a_table_that_needs_a_guess_is_refused(self):
        for column, cell, cause in [("dose", "1,234", "thousands separator"), ("age", "old", "not a number"), ("history", '["I10"', "cut off")]:
            table = to_csv([self.tidy[0] | {"dose": 1, column: cell}, self.tidy[1] | {"dose": "12,5"}]).encode()
            self.assert_refuses("binary", table, f"line 2: .*'{column}'.*{cause}")
        self.assert_refuses("binary", to_csv(keep(self.tidy, INPUTS[:-1])).encode(), "'ward'")
        self.assert_refuses("binary", to_csv(self.tidy).encode() + b"a,b\n", "line 22 has 2 cells")
        self.assert_refuses("binary", to_csv([self.tidy[0] | {"narrative": "Rücken"}]).encode("cp1252"), "UTF-8")

    def test_the_split_of_a_keyed_dataset_changes_no_prediction(self):
        model = edit_metadata("binary", "data", lambda value: value.update(key_column="stay", canonical_split=True))
        self.assert_agrees(model, to_csv(self.tidy).encode())

    def test_an_unknown_rule_or_model_is_refused_by_name(self):
        table = to_csv(self.tidy).encode()
        for model, key, change, cause in [
            ("binary", "later_rules", lambda value: None, "tributary.later_rules"),
            ("binary", "reading", lambda value: value.update(later=1), "reading.later"),
            ("binary", "reading", lambda value: value["card"]["columns"]["age"].update(later=1), "age.later"),
            ("binary", "reading", lambda value: value["tables"].update(columns={"age": {"expr": "years * 12"}}), "columns.age.expr"),
            ("binary", "data", lambda value: value.update(dates=["seen"]), "data.dates"),
            ("binary", "data", lambda value: value["features"][0].update(terms="pairs"), "pairs"),
            ("binary", "data", lambda value: value["features"][0].update(kind="vector"), "vector"),
            ("binary", "data", lambda value: value.update(label={"column": "days", "min": 0, "max": 9}), "number"),
            ("binary", "model", lambda value: value.update(family="trees"), "trees"),
            ("binary-adapted", "regression", lambda value: value.update(version=2), "version 2"),
        ]:
            with self.subTest(cause):
                self.assert_refuses(edit_metadata(model, key, change), table, cause)
        self.assert_refuses("binary.csv", table, "no model")
        self.assert_refuses("absent.safetensors", table, "cannot read")


if __name__ == "__main__":
    unittest.main()
