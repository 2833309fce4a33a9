"""The same lists of codes, in every spelling, give the same result from every command, in a simulation and at real daemons.

Needs pandas, pyarrow, and all of Tributary's programs beside ``TRIBUTARY_SIMULATE``.
"""

import contextlib
import json
import os
import random
import re
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import numpy
import pandas

PROGRAM = Path(os.environ["TRIBUTARY_SIMULATE"]).with_name("tributary")
SCRIPT = Path(__file__).resolve().parents[3] / "docs/reference/words.py"
#: Each symptom with the diagnosis that makes it likely. Two are equal as numbers, and one has a space.
SYMPTOMS = {"R50.9": "J18.9", "4.1": "E11.9", "4.10": "E10.9", "site pain": "I10"}
DIAGNOSES = [*SYMPTOMS.values(), "I11.9", *(f"K{number}.{digit}" for number in range(20, 26) for digit in (0, 9))]
AGENCIES = ["north", "south", "west"]


def joined(separator):
    return lambda codes: separator.join(codes) or "none"


def postgres(codes):
    return "{" + ",".join(f'"{code}"' if " " in code else code for code in codes) + "}"


#: The ending of each spelling's file, and how it writes a list.
SPELLINGS = {
    "semicolons": ("csv", joined(";")),
    "bars": ("csv", joined(" | ")),
    "commas": ("csv", joined(", ")),
    "lines": ("csv", joined("\n")),
    "json": ("csv", json.dumps),
    "postgres": ("csv", postgres),
    "tuples": ("csv", lambda codes: repr(tuple(codes))),
    "sets": ("csv", lambda codes: "{" + repr(codes)[1:-1] + "}" if codes else "set()"),
    "numpy": ("csv", lambda codes: str(numpy.array(codes))),
    "json-lines": ("jsonl", list),
    "parquet": ("parquet", list),
}


def draw_records(count, seed):
    """Records whose lists are Python lists. A twentieth of the labels are missing."""
    chance, records = random.Random(seed), []
    for _ in range(count):
        diagnoses = chance.sample(DIAGNOSES, chance.randrange(6))
        symptoms = [code for code, cause in SYMPTOMS.items() if chance.random() < (0.9 if cause in diagnoses else 0.05)]
        records.append({"diagnoses": diagnoses, "symptoms": symptoms if chance.random() > 0.05 else None, "further": symptoms})
    return records


def write(name, records, spelling, columns=("diagnoses", "symptoms")):
    """Writes records with their codes in a new order. In every other spelling, the diagnoses lose their dots."""
    ending, spell = SPELLINGS[spelling]
    chance, has_dots = random.Random(spelling), list(SPELLINGS).index(spelling) % 2 == 0

    def cell(column, codes):
        if codes is None:
            return None
        codes = codes if has_dots or column != "diagnoses" else [code.replace(".", "") for code in codes]
        return spell(chance.sample(codes, len(codes)))

    table = pandas.DataFrame([{column: cell(column, record[column]) for column in columns} for record in records])
    path = f"{name}-{spelling}.{ending}"
    if ending == "jsonl":
        table.to_json(path, orient="records", lines=True)
    else:
        getattr(table, f"to_{ending}")(path, index=False)
    return path


def call(words):
    done = subprocess.run([PROGRAM, *words.split()], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, f"{words}\n{done.stdout}{done.stderr}"
    return done.stdout


def predict(table, model):
    call(f"predict {table} --model {model} --out predictions.csv")
    return pandas.read_csv("predictions.csv")


class Spellings(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        self.test = draw_records(200, seed=2)

    def assert_learned(self, predictions, column="symptoms"):
        for code, cause in SYMPTOMS.items():
            has_cause = numpy.array([cause in record["diagnoses"] for record in self.test])
            found = predictions[f"{column}={code}"]
            self.assertGreater(found[has_cause].mean() - found[~has_cause].mean(), 0.4, code)

    def simulate(self, spelling):
        """Returns the results of each command."""
        training, everything = write("train", draw_records(1500, seed=1), spelling), ("diagnoses", "symptoms", "further")
        own, test = write("own", draw_records(200, seed=3), spelling, everything), write("test", self.test, spelling, everything)
        call(f"new {training} --target symptoms --epsilon 8 --out job --replace")
        call(f"run job/scenario.toml --rounds 16 --no-comparisons --out shared-{spelling}")
        call(f"model adapt shared-{spelling} {own} --target further --test {test} --out adapted-{spelling}")
        comparison = call(f"model compare shared-{spelling} {own} --test {test}")
        return {
            "shared": predict(test, f"shared-{spelling}"),
            "adapted": predict(test, f"adapted-{spelling}"),
            "account": json.loads(Path(f"shared-{spelling}/summary.json").read_text(encoding="utf-8"))["row_account"],
            "comparison": re.findall(r"(?m)^symptoms=.*", comparison),
        }

    def test_every_local_command_gives_the_same_result(self):
        first = self.simulate("semicolons")
        self.assert_learned(first["shared"])
        self.assert_learned(first["adapted"], "further")
        self.assertGreaterEqual(len(first["comparison"]), len(SYMPTOMS))
        for spelling in list(SPELLINGS)[1:]:
            with self.subTest(spelling):
                found = self.simulate(spelling)
                for name in ("shared", "adapted"):
                    pandas.testing.assert_frame_equal(found[name], first[name], check_exact=True)
                self.assertEqual((found["account"], found["comparison"]), (first["account"], first["comparison"]))
        for spelling in (spelling for spelling, (ending, _) in SPELLINGS.items() if ending == "csv"):
            for name in ("shared", "adapted"):
                with open(f"test-{spelling}.csv", "rb") as table, open("script.csv", "wb") as out:
                    subprocess.run([sys.executable, SCRIPT, f"{name}-json/model.safetensors"], stdin=table, stdout=out, check=True)
                pandas.testing.assert_frame_equal(pandas.read_csv("script.csv"), first[name], atol=1e-4)

    def start(self, words):
        daemon = self.enterContext(subprocess.Popen([PROGRAM, *words.split()], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        self.addCleanup(daemon.kill)

    def start_federation(self, datasets):
        """Gives each agency the same records in every dataset. ``datasets`` has a spelling for each agency, by dataset."""
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{probe.getsockname()[1]}"
        call(f"aggregator init --data-dir aggregator --listen {address} --host 127.0.0.1")
        self.start("aggregator serve --data-dir aggregator")
        call("aggregator status --data-dir aggregator --wait")
        call(f"aggregator invite --data-dir aggregator {' '.join(AGENCIES)} --researcher ada")
        Path("card.toml").write_text(
            'title = "Stays"\ndescription = "Made-up stays."\ncontact = { name = "Office", email = "data@agency.example" }\n'
            "terms.permission = 'GRU'\ncolumns.diagnoses.codes.pattern = '[A-Z]\\d\\d\\.?\\d?'\n"
            f"columns.symptoms.codes.values = {list(SYMPTOMS)}\n",
            encoding="utf-8",
        )
        for at, agency in enumerate(AGENCIES):
            first, *others = (f"--path {write(agency, draw_records(400, seed=at + 4), each[at])}" for each in datasets.values())
            call(
                f"node setup invitations/{agency}.invitation --data-dir {agency} --no-input --no-serve --dataset {next(iter(datasets))} {first} --card card.toml "
                f"--no-person --preset trial --min-survivors 3 --steward jane --steward-key {agency}.key --no-passphrase"
            )
            for name, options in zip(list(datasets)[1:], others, strict=True):
                call(f"node dataset add {name} --data-dir {agency} {options} --epsilon-limit 4 --no-person --new-records")
                call(f"node dataset card {name} --data-dir {agency} --set card.toml")
            # Only a job without noise can be repeated.
            policy = Path(agency, "policy.toml")
            text = re.sub(r"(?m)^modes = .*", 'modes = ["none"]', policy.read_text(encoding="utf-8"))
            policy.write_text(re.sub(r"\b(datasets|jane) = \[.*?\]", rf"\1 = {list(datasets)}", text), encoding="utf-8")
        roster = call("node peers roster --data-dir north --quiet").strip()
        for agency in AGENCIES:
            call(f"node peers pin --data-dir {agency} {roster}")
            self.start(f"node serve --data-dir {agency} --trainer reference")
        call("connect --invitation invitations/ada.invitation --identity ada")
        for _ in range(600):
            listed = call("catalogue search --identity ada")
            if all(re.search(rf"{name} +{len(AGENCIES)} agencies", listed) for name in datasets):
                return
            time.sleep(0.2)
        self.fail(f"the catalogue lacks some datasets: {listed}")

    def test_real_agencies_train_the_same_model_from_every_spelling(self):
        others = [*list(SPELLINGS)[1:], "parquet", "postgres"]
        datasets = {"plain": ["semicolons"] * 3} | {f"mixed-{at}": others[at : at + 3] for at in range(0, len(others), 3)}
        self.start_federation(datasets)
        test, predictions = write("test", self.test, "semicolons"), []
        for name in datasets:
            job = call(f"job new {name} --identity ada --target symptoms --epsilon none --set training.rounds=12 --submit").split()[-1]
            for agency in AGENCIES:
                request = call(f"node study list --data-dir {agency} --pending --quiet --wait").strip()
                call(f"node study approve --data-dir {agency} {request} --key {agency}.key --wait")
            call(f"node model export {job} --data-dir north --out {name}/ --wait")
            predictions.append(predict(test, name))
        self.assert_learned(predictions[0])
        for found in predictions[1:]:
            # Each node rounds its vector at random.
            pandas.testing.assert_frame_equal(found, predictions[0], atol=2e-3)


if __name__ == "__main__":
    unittest.main()
