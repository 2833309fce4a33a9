"""Compares `tributary convert` with pandas and pyreadstat, on files that these two write: ``python -m unittest conversion/test_convert.py``.

Runs the program that is installed with the package, or the one that ``TRIBUTARY_SIMULATE`` names.
"""

import datetime
import gzip
import json
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

import numpy
import pandas
import pyarrow.parquet
import pyreadstat
import tomllib
from tributary._program import find

from conversion import sas_files

LEAP_DAY, MOMENT = datetime.date(2024, 2, 29), datetime.datetime(1959, 12, 31, 23, 59, 58)
#: The column names are upper case and at most eight characters long, so every format stores them unchanged.
VISITS = pandas.DataFrame(
    {
        "ID": [1.0, 2.0, 123456789012.0, 4.0],
        "DOSE": [1.234, None, -0.5, 1e-3],
        "ZIP": ["01001", "", 'a,"b"', "7"],
        "DAY": [LEAP_DAY, None, datetime.date(1959, 12, 31), datetime.date(1900, 3, 1)],
        "SEEN": [MOMENT, datetime.datetime(2024, 1, 1), None, datetime.datetime(2024, 1, 1, 8, 5)],
    }
)
WRITERS = {
    "v5.xpt": lambda frame, path: pyreadstat.write_xport(frame, path, file_format_version=5),
    "v8.xpt": lambda frame, path: pyreadstat.write_xport(frame, path, file_format_version=8),
    "old.dta": lambda frame, path: pyreadstat.write_dta(frame, path, version=10),
    "new.dta": pyreadstat.write_dta,
    "plain.sav": pyreadstat.write_sav,
    "rows.sav": lambda frame, path: pyreadstat.write_sav(frame, path, row_compress=True),
    "zlib.zsav": lambda frame, path: pyreadstat.write_sav(frame, path, compress=True),
    "text.por": pyreadstat.write_por,
}
READERS = {"xpt": "read_xport", "dta": "read_dta", "sav": "read_sav", "zsav": "read_sav", "por": "read_por"}


def cells(frame):
    return {name: [None if pandas.isna(cell) or cell == "" else cell for cell in frame[name]] for name in frame}


class Converting(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def run_program(self, *words):
        return subprocess.run([find(), *words], capture_output=True, text=True, cwd=self.folder, check=False)

    def convert(self, path, *options):
        out = self.folder / (options[-1] if "--out" in options else "out.parquet")
        named = [] if "--out" in options else ["--out", out]
        done = self.run_program("convert", path, *named, "--replace", "--python", sys.executable, *options)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.warnings = done.stderr
        return pyarrow.parquet.read_table(out).to_pydict()

    def refusal(self, path, *options, python=sys.executable):
        before = set(self.folder.iterdir())
        done = self.run_program("convert", path, "--out", "refused.parquet", "--python", python, *options)
        self.assertEqual(done.returncode, 1, f"{path}: {done.stdout}{done.stderr}")
        self.assertEqual(set(self.folder.iterdir()), before)
        return done.stderr

    def card(self):
        return tomllib.loads((self.folder / "out.card.toml").read_text(encoding="utf-8"))["columns"]

    def analyse(self, command, *words, files=("out.parquet", "out.card.toml")):
        """Runs a command without noise on three agencies that each have a copy of ``files``."""
        shutil.rmtree(self.folder / "data", ignore_errors=True)
        for agency in "abc":
            (self.folder / "data" / agency).mkdir(parents=True)
            for name in files:
                shutil.copy(self.folder / name, self.folder / "data" / agency)
        exact = ["--noise", "0"] if command == "query" else ["--epsilon", "none"]
        done = self.run_program(command, "--data", "data", *exact, "--format", "json", *words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return json.loads(done.stdout)

    def test_codes_and_their_order_reach_the_analyses_even_without_the_card_file(self):
        draw, path = numpy.random.default_rng(1), self.folder / "t.dta"
        pain = draw.integers(0, 3, 600)
        frame = pandas.DataFrame({"pain": pain, "died": (draw.random(600) < 0.2 + 0.25 * pain) * 1, "well": (pain > 0) * 1})
        labels = {
            "pain": {2: "Severe", 0: "None", 1: "Mild", -1: "Not asked"},
            "died": {1: "Died", 0: "Survived", 9: "Unknown"},
            "well": {0: "Yes", 1: "No"},
        }
        pyreadstat.write_dta(frame, path, variable_value_labels=labels, column_labels={"pain": "Pain at admission"})
        self.convert(path)
        levels = {"values": ["Not asked", "None", "Mild", "Severe"], "codes": ["-1", "0", "1", "2"]}
        self.assertEqual(self.card()["pain"], {"about": "Pain at admission", "category": levels})
        drafted = self.run_program("new", "out.parquet", "--target", "died", "--out", "job")
        data = tomllib.loads((self.folder / "job" / "job.toml").read_text(encoding="utf-8"))["data"]
        self.assertEqual((data["label"]["positive"], data["bounds_from"]), ("Died", "table"), drafted.stderr)
        odds = frame.groupby("pain")["died"].mean().pipe(lambda share: share / (1 - share))
        for files in (["out.parquet", "out.card.toml"], ["out.parquet"]):
            with self.subTest(files):
                terms = self.analyse("regress", "--family", "logistic", "died ~ pain", "out", files=files)["terms"]
                numpy.testing.assert_allclose([term["ratio"] for term in terms[1:]], odds[1:] / odds[0], rtol=1e-3)
                rows = self.analyse("query", "SELECT COUNT(pain) AS n FROM out WHERE well = 'Yes'", files=files)
                self.assertEqual(rows[0]["n"], 3 * (pain == 0).sum())
        self.convert(path, "--codes", "pain", "--out", "codes.parquet")
        rows = self.analyse("query", "SELECT SUM(pain) AS n FROM codes", files=["codes.parquet", "codes.card.toml"])
        self.assertAlmostEqual(rows[0]["n"], 3 * pain.sum(), delta=0.01)

    def test_a_partly_labelled_number_keeps_all_its_values(self):
        path = self.folder / "t.sav"
        columns = {"drinks": [0, 0, 1, 2, 3, 6], "age": [20, 30, 89, 89, 99, 40], "trust": [1, 2, 2, 3, 3, 4], "kg": [60.5] * 6}
        labels = {"drinks": {0: "None"}, "age": {89: "89 or older", 99: "Refused"}, "trust": {1: "Low", 4: "High"}}
        pyreadstat.write_sav(pandas.DataFrame(columns), path, variable_value_labels={**labels, "kg": {999: "Unknown"}})
        self.assertEqual(self.convert(path), columns)
        self.assertRegex(self.warnings, '"age" stays numeric.*99 = "Refused".*`missing` in .*out.card.toml')
        self.assertEqual(self.card()["drinks"], {"about": "0 = None"})
        card = self.folder / "out.card.toml"
        card.write_text(card.read_text().replace("[columns.age]", '[columns.age]\nmissing = ["99"]'))
        row = self.analyse("query", "SELECT AVG(drinks) AS drinks, AVG(age) AS age FROM out")[0]
        numpy.testing.assert_allclose([row["drinks"], row["age"]], [2, 53.6], rtol=1e-4)
        self.assertEqual(self.convert(path, "--labels", "trust")["trust"], ["Low", "2", "2", "3", "3", "High"])

    def test_a_single_cell_decides_no_type(self):
        path, labels = self.folder / "t.sav", {"ever": {1: "Yes", 5: "No"}}
        pyreadstat.write_sav(pandas.DataFrame({"ever": [1, 5, 8]}), path, variable_value_labels=labels)
        self.assertIn("--labels ever to write the labels, or with --codes ever", self.refusal(path))
        self.assertEqual(self.convert(path, "--labels", "ever"), {"ever": ["Yes", "No", "8"]})
        # The card of the earlier conversion now keeps the type.
        pyreadstat.write_sav(pandas.DataFrame({"ever": [1, 8, 8]}), path, variable_value_labels=labels)
        self.assertEqual(self.convert(path), {"ever": ["Yes", "8", "8"]})

    def test_repeated_labels_are_named(self):
        path, labels = self.folder / "t.sav", {"race": {1: "White", 2: "Other", 3: "Other"}}
        pyreadstat.write_sav(pandas.DataFrame({"race": [1, 2, 3]}), path, variable_value_labels=labels)
        self.assertEqual(self.convert(path), {"race": ["White", "Other", "Other"]})
        self.assertRegex(self.warnings, '"race" has the same label.*"Other" for 2, 3.*--codes race')
        self.assertEqual(self.card()["race"], {"category": {"values": ["White", "Other"]}})
        self.assertEqual((self.convert(path, "--codes", "race"), self.warnings), ({"race": [1, 2, 3]}, ""))

    def test_only_an_unedited_card_is_replaced(self):
        path, card = self.folder / "t.sav", self.folder / "out.card.toml"

        def convert(*labels, out=()):
            pyreadstat.write_sav(pandas.DataFrame({"arm": [1, 2]}), path, variable_value_labels={"arm": dict(enumerate(labels, 1))})
            self.convert(path, *out)

        convert("b", "a")
        convert("b", "a", "c")
        self.assertEqual(self.card()["arm"]["category"]["values"], ["b", "a", "c"])
        card.write_text(edited := card.read_text().replace("[columns.arm.category]", '[columns.arm]\nevent = "a"\n[columns.arm.category]'))
        convert("b", "a", "c")
        self.assertEqual((card.read_text(), self.warnings), (edited, ""))
        convert("b", "a", "d")
        self.assertEqual(card.read_text(), edited)
        self.assertIn('does not match the value labels of "arm"', self.warnings)
        # A card in an agency's folder would hide the one that all agencies share.
        (self.folder / "north").mkdir()
        convert("b", "a", out=("--out", "north/out.parquet"))
        self.assertEqual([each.name for each in (self.folder / "north").iterdir()], ["out.parquet"])

    def test_deleted_sas_records_are_skipped_and_an_older_pyreadstat_is_refused(self):
        path = self.folder / "t.sas7bdat"
        sas_files.write_data_set(path, {"id": list(range(6)), "text": ["x"] * 6}, {}, compress=True)
        sas_files.delete_rows(path, [1, 4])
        self.assertEqual(self.convert(path)["id"], [0, 2, 3, 5])
        (self.folder / "old").mkdir()
        (self.folder / "old" / "pyreadstat.py").write_text('__version__ = "1.3.5"')
        old = self.folder / "python"
        old.write_text(f'#!/bin/sh\nPYTHONPATH=old exec {shlex.quote(sys.executable)} "$@"\n', encoding="utf-8")
        old.chmod(0o755)
        self.assertRegex(self.refusal(path, python=old), "1.3.6 or later.*deleted.*pip install --upgrade pyreadstat")

    def test_every_format_has_the_cells_that_pyreadstat_reads(self):
        for name, write in WRITERS.items():
            with self.subTest(name):
                path = self.folder / name
                write(VISITS, path)
                expected, _ = getattr(pyreadstat, READERS[path.suffix[1:]])(path)
                converted = self.convert(path)
                self.assertEqual(converted, cells(expected))
                self.assertEqual((converted["DAY"][0], converted["SEEN"][0]), (LEAP_DAY, MOMENT))

    def test_stata_labels_dates_and_missing_codes_are_those_of_pandas(self):
        path, days = self.folder / "t.dta", pandas.to_datetime(["2024-02-29", "1959-07-01", None])
        units = {unit: unit for unit in ("td", "tc", "tw", "tm", "tq", "th")}
        frame = pandas.DataFrame({"sex": pandas.Categorical(["female", None, "männlich"]), **dict.fromkeys(units, days)})
        frame["note"] = ["x" * 3000, "", "two\nlines"]
        for version in (114, 118):
            with self.subTest(version):
                own = frame if version > 114 else frame.drop(columns="note")
                own.to_stata(path, convert_dates=units, write_index=False, version=version)
                converted = pandas.DataFrame(self.convert(path))
                converted[list(units)] = converted[list(units)].apply(pandas.to_datetime)
                self.assertEqual(cells(converted), cells(pandas.read_stata(path)))
        frame = pandas.DataFrame({"age": [34, "a", 51, "z"]})
        labels = {"age": {"a": "refused"}}
        pyreadstat.write_dta(frame, path, missing_user_values={"age": ["a", "z"]}, variable_value_labels=labels)
        self.assertEqual(self.convert(path), {"age": [34, None, 51, None]})

    def test_spss_labels_and_user_missing_values_are_those_of_pyreadstat(self):
        path = self.folder / "t.sav"
        frame = pandas.DataFrame({"sex": [1, 2, 9, 3], "age": [34, 97, 99, 96], "state": ["AK", "XX", "NY", "AK"]})
        labels = {"sex": {1: "male", 2: "female", 9: "refused"}, "age": {99: "refused"}, "state": {"AK": "Alaska"}}
        missing = {"sex": [9], "age": [{"lo": 97, "hi": 99}], "state": ["XX"]}
        pyreadstat.write_sav(frame, path, variable_value_labels=labels, missing_ranges=missing)
        expected = {"sex": ["male", "female", None, "3"], "age": [34, None, None, 96], "state": ["Alaska", None, "NY", "Alaska"]}
        self.assertEqual(self.convert(path), expected)
        self.assertIn('"sex" has a value label in 2 cells and none in 1', self.warnings)
        missing = {name: column["missing"] for name, column in self.card().items()}
        self.assertEqual(missing, {"sex": ["9"], "age": ["97", "98", "99"], "state": ["XX"]})
        self.assertEqual(self.convert(path, "--no-labels"), cells(pyreadstat.read_sav(path)[0]))
        self.assertEqual(self.convert(path, "--codes", "SEX"), {**expected, "sex": [1, 2, None, 3]})
        self.assertIn('did you mean "sex"', self.refusal(path, "--codes", "sexx"))

    def test_sas_catalogs_dates_and_special_missing_values(self):
        columns = {"sex": [1, 2, "A"], "state": ["AK", "NY", "AK"], "age": [34, "Z", "_"], "day": [23435, None, -1]}
        formats = {"sex": "SEXFMT", "state": "$STATE", "day": "MMDDYY10"}
        codes = {"sex": [1, 2, None], "state": columns["state"], "age": [34, None, None]}
        codes["day"] = [LEAP_DAY, None, datetime.date(1959, 12, 31)]
        labelled = {**codes, "sex": ["male", "female", None], "state": ["Alaska", "New York", "Alaska"]}
        catalog = self.folder / "labels.sas7bcat"
        sas_files.write_catalog(catalog, {"SEXFMT": {1: "male", 2: "female"}, "$STATE": {"AK": "Alaska", "NY": "New York"}})
        for name, options in [("t.xpt", {"kind": "xport"}), ("rle.sas7bdat", {"compress": True}), ("t.sas7bdat", {})]:
            with self.subTest(name):
                path = self.folder / name
                sas_files.write_data_set(path, columns, formats, **options)
                self.assertEqual(self.convert(path), codes)
                self.assertIn("no catalog defines its format SEXFMT", self.warnings)
                self.assertEqual(self.convert(path, "--catalog", catalog), labelled)
        self.assertEqual(cells(pyreadstat.read_sas7bdat(path, catalog_file=catalog)[0]), labelled)
        self.assertIn("format catalog", self.refusal(catalog))
        catalog.rename(self.folder / "formats.sas7bcat")
        self.assertEqual(self.convert(path), labelled)

    def test_one_more_row_changes_neither_a_type_nor_another_cell(self):
        path, out = self.folder / "t.sav", self.folder / "out.parquet"
        rows = [(7, 1, 86400.0 * 160000), (8, 2, 86400.0 * 160001)]
        results = []
        for more in ([], [(None, None, None)], [(0.5, 3, 1e300)]):
            (self.folder / "out.card.toml").unlink(missing_ok=True)
            frame = pandas.DataFrame(rows + more, columns=["id", "sex", "day"], dtype=float)
            labels = {"sex": {1: "male", 2: "female"}}
            pyreadstat.write_sav(frame, path, variable_value_labels=labels, variable_format={"day": "DATE11"})
            first_rows = {name: column[:2] for name, column in self.convert(path).items()}
            self.run_program("convert", path, "--out", "out.csv", "--replace", "--python", sys.executable)
            lines = (self.folder / "out.csv").read_text(encoding="utf-8").splitlines()[:3]
            results.append((first_rows, pyarrow.parquet.read_schema(out), lines))
        self.assertEqual(results[1:], results[:1] * 2)
        self.assertEqual(lines, ["id,sex,day", "7,male,2020-11-06", "8,female,2020-11-07"])
        self.assertIn("1 dates outside", self.warnings)

    def test_rows_of_several_chunks_come_once_and_in_order(self):
        # A chunk has a million cells.
        frame = pandas.DataFrame({f"C{at}": range(10_050) for at in range(100)}, dtype=float)
        for name in ("v8.xpt", "zlib.zsav"):
            with self.subTest(name):
                WRITERS[name](frame, self.folder / name)
                self.assertEqual(self.convert(self.folder / name)["C99"], list(range(10_050)))
                self.assertEqual(pyarrow.parquet.read_metadata(self.folder / "out.parquet").num_row_groups, 2)

    def test_truncated_files_are_refused(self):
        frame = pandas.DataFrame({"A": range(3000), "B": 0.1, "C": "text"})
        writers = {**WRITERS, "t.sas7bdat": lambda frame, path: sas_files.write_data_set(path, frame.to_dict("list"), {})}
        for name, write in writers.items():
            path = self.folder / name
            write(frame.assign(D=1.5, E=2.5, F="z"), path)
            whole = path.read_bytes()
            # A SAS transport file consists of 80-byte blocks. The second length cuts it at a block boundary.
            for length in (300, len(whole) // 160 * 80):
                with self.subTest(name=name, length=length):
                    path.write_bytes(whole[:length])
                    self.assertIn("truncated", self.refusal(path))
        path = self.folder / "labels.dta"
        pyreadstat.write_dta(frame, path, variable_value_labels={"A": {1: "one"}})
        path.write_bytes(path.read_bytes()[:-60])
        self.assertIn("truncated", self.refusal(path))

    def test_other_problems_are_named(self):
        path = self.folder / "t.xpt"
        WRITERS["v5.xpt"](VISITS, path)
        whole = path.read_bytes()
        path.write_bytes(whole + whole[240:])
        self.assertIn("several data sets", self.refusal(path))
        path.write_bytes(whole.replace(b"01001", b"K\xf6ln "))
        self.assertIn("--encoding windows-1252", self.refusal(path))
        self.assertEqual(self.convert(path, "--encoding", "windows-1252")["ZIP"][0], "Köln")
        self.assertIn("--replace", self.run_program("convert", path, "--out", "out.parquet").stderr)
        bare = self.folder / "python"
        bare.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -I -S "$@"\n', encoding="utf-8")
        bare.chmod(0o755)
        self.assertIn(f"`{bare} -m pip install pyreadstat`", self.refusal(path, python=bare))
        path.write_text("a,b\n1,2\n", encoding="utf-8")
        self.assertIn("not a SAS, Stata or SPSS file", self.refusal(path))

    def test_the_refusal_names_a_command_that_works(self):
        path = self.folder / "my visits.xpt"
        pyreadstat.write_xport(VISITS, path)
        (self.folder / "packed.xpt.gz").write_bytes(gzip.compress(path.read_bytes()))
        with zipfile.ZipFile(self.folder / "survey.zip", "w") as archive:
            archive.write(path, "SURVEY.XPT")
        for name in (path.name, "packed.xpt.gz", "survey.zip"):
            with self.subTest(name):
                refusal = self.run_program("new", name, "--target", "DOSE").stderr
                program, *words = shlex.split(re.search("`(.*)`", refusal)[1])
                self.assertEqual((program, self.run_program(*words, "--python", sys.executable).returncode), ("tributary", 0))
                self.assertEqual(pyarrow.parquet.read_table(self.folder / words[-1])["DAY"][0].as_py(), LEAP_DAY)


if __name__ == "__main__":
    unittest.main()
