"""Compares `simulate convert` with pandas and pyreadstat, on files that these two write: ``python test_convert.py``.

Runs the program that is installed with the package, or the one that ``TRIBUTARY_SIMULATE`` names.
"""

import datetime
import gzip
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

import pandas
import pyarrow.parquet
import pyreadstat
import sas_files
from tributary._program import find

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
        out = self.folder / "out.parquet"
        done = self.run_program("convert", path, "--out", out, "--replace", "--python", sys.executable, *options)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.warnings = done.stderr
        return pyarrow.parquet.read_table(out).to_pydict()

    def refusal(self, path, *options, python=sys.executable):
        before = set(self.folder.iterdir())
        done = self.run_program("convert", path, "--out", "refused.parquet", "--python", python, *options)
        self.assertEqual(done.returncode, 1, f"{path}: {done.stdout}{done.stderr}")
        self.assertEqual(set(self.folder.iterdir()), before)
        return done.stderr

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
                self.assertEqual((program, self.run_program(*words, "--python", sys.executable).returncode), ("simulate", 0))
                self.assertEqual(pyarrow.parquet.read_table(self.folder / words[-1])["DAY"][0].as_py(), LEAP_DAY)


if __name__ == "__main__":
    unittest.main()
