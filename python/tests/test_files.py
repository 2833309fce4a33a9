"""Tests Tributary's archive, workbook and fixed-width readers against pandas and openpyxl: ``python test_files.py``.

Runs the program that is installed with the package, or the one that ``TRIBUTARY_SIMULATE`` names.
"""

import datetime
import gzip
import json
import subprocess
import tempfile
import unittest
import warnings
import zipfile
from collections import Counter
from pathlib import Path

import numpy
import openpyxl
import pandas
import pyreadstat
import tributary
import xlsxwriter
from openpyxl.utils.datetime import CALENDAR_MAC_1904, CALENDAR_WINDOWS_1900
from tributary._program import find

OPTIONS = {"progress": False, "no_comparisons": True, "trainer": "reference", "epsilon": None, "rounds": 3}
AGENCIES = ("north", "south", "west")
LAYOUT = "name,start,width,decimals\nzip,1,5,\nward,6,6,\nage,12,3,\ndose,15,5,2\nday,20,10,\nback,30,3,\n"


def visits(rows=600):
    draw = numpy.random.default_rng(2)
    age = draw.integers(20, 90, rows)
    return pandas.DataFrame(
        {
            "zip": draw.choice(["01001", "02134", "10001"], rows),
            "ward": draw.choice(["heart", "lung", "Süd"], rows),
            "age": age,
            "dose": draw.choice([0.25, 12.5, -3.75, numpy.nan], rows),
            "day": pandas.to_datetime("2024-02-27") + pandas.to_timedelta(draw.integers(0, 4, rows), unit="D"),
            "back": numpy.where(age + draw.normal(0, 10, rows) > 60, "yes", "no"),
        }
    )


def fixed_width(frame):
    def line(row):
        dose = "" if pandas.isna(row.dose) else f"{round(row.dose * 100):05}"
        return f"{row.zip}{row.ward:6}{row.age:3}{dose:5}{row.day:%Y-%m-%d}{row.back}\r\n"

    return "".join(map(line, frame.itertuples())).encode()


def comparable(cell):
    """A cell as the result of an SQL query shows it."""
    if isinstance(cell, datetime.datetime) and not pandas.isna(cell):
        return f"{cell:%Y-%m-%d %H:%M:%S}".removesuffix(" 00:00:00")
    return None if pandas.isna(cell) else cell.removesuffix(" 00:00:00") if isinstance(cell, str) else cell


class Files(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.layout = self.folder / "layout.csv"
        self.layout.write_text(LAYOUT, encoding="utf-8")

    def ask(self, path, sql, *options):
        """Runs an SQL query without noise on three simulated agencies that each have this file."""
        with tempfile.TemporaryDirectory() as data:
            for agency in AGENCIES:
                Path(data, agency).mkdir()
                Path(data, agency, path.name).symlink_to(path)
            words = [find(), "query", "--data", data, "--noise", "0", "--format", "json", *options, sql]
            return subprocess.run(words, capture_output=True, text=True, check=False)

    def assert_read_as(self, path, expected, *options):
        for name in expected:
            done = self.ask(path, f"SELECT {name} AS cell, COUNT(*) AS n FROM t GROUP BY {name}", *options)
            self.assertEqual(done.returncode, 0, done.stderr)
            found = {comparable(row["cell"]): row["n"] / len(AGENCIES) for row in json.loads(done.stdout)}
            self.assertEqual(found, Counter(map(comparable, expected[name])), f"{path.name}: {name}")

    def test_compressed_tables_are_read_as_pandas_writes_them(self):
        frame = visits()
        for name in ("t.csv.gz", "t.csv.zip", "t.zip", "t.tsv.gz"):
            frame.to_csv(self.folder / name, index=False, sep="\t" if "tsv" in name else ",")
            self.assert_read_as(self.folder / name, frame)
        for name in ("t.jsonl.gz", "t.jsonl.zip"):
            frame.to_json(self.folder / name, orient="records", lines=True, date_format="iso")
            self.assert_read_as(self.folder / name, frame)
        text = frame.to_csv(index=False).encode("windows-1252")
        (self.folder / "t.csv.gz").write_bytes(gzip.compress(text[:1001]) + gzip.compress(text[1001:]))
        self.assert_read_as(self.folder / "t.csv.gz", frame[["ward"]], "--encoding", "windows-1252")

    def test_workbooks_are_read_as_pandas_reads_them(self):
        path = self.folder / "t.xlsx"
        for engine in ("openpyxl", "xlsxwriter"):
            with pandas.ExcelWriter(path, engine=engine) as writer:
                pandas.DataFrame({"note": ["made up"]}).to_excel(writer, sheet_name="Summary")
                visits().to_excel(writer, sheet_name="Visits 2024", startrow=3, startcol=1)
            self.assertIn('"Summary", "Visits 2024" with --sheet', self.ask(path, "SELECT COUNT(*) FROM t").stderr)
            expected = pandas.read_excel(path, "Visits 2024", header=3, usecols="C:H", dtype={"zip": str})
            self.assert_read_as(path, expected, "--sheet", "Visits 2024")

    def test_dates_of_both_systems_are_those_of_openpyxl(self):
        path = self.folder / "t.xlsx"
        for epoch, first_year in ((CALENDAR_WINDOWS_1900, 1900), (CALENDAR_MAC_1904, 1904)):
            book = openpyxl.Workbook()
            book.epoch = epoch
            for row in (["Visits of 2024"], ["Exported:", datetime.date(2025, 1, 2)], [], ["day", "seen", "open"]):
                book.active.append(row)
            for month, day in ((1, 2), (2, 28), (3, 1), (12, 31)):
                seen = datetime.datetime(2024, month, day, 23, 59, 59)
                book.active.append([datetime.date(first_year, month, day), seen, month > 2])
            book.save(path)
            names, *rows = openpyxl.load_workbook(path).active.iter_rows(min_row=4, values_only=True)
            self.assert_read_as(path, dict(zip(names, zip(*rows))))

    def test_formulas_have_their_stored_results_and_errors_are_missing(self):
        path = self.folder / "t.xlsx"
        with xlsxwriter.Workbook(path) as book:
            sheet = book.add_worksheet()
            sheet.write_row(0, 0, ["id", "rate", "word"])
            for row, (rate, word) in enumerate([(0.5, "low"), ("#DIV/0!", "#N/A"), (3, "007")], 1):
                sheet.write(row, 0, row)
                sheet.write_formula(row, 1, "=1/A1", None, rate)
                sheet.write_formula(row, 2, "=T(A1)", None, word)
        self.assert_read_as(path, pandas.read_excel(path))
        # openpyxl calculates nothing, so it drops the results.
        openpyxl.load_workbook(path).save(path)
        self.assertIn("line 2: a formula has no stored result", self.ask(path, "SELECT SUM(rate) FROM t").stderr)

    def test_fixed_width_text_is_read_as_pandas_reads_it(self):
        frame, path = visits(), self.folder / "t.dat.gz"
        path.write_bytes(gzip.compress(fixed_width(frame)))
        expected = pandas.read_fwf(path, widths=[5, 6, 3, 5, 10, 3], names=list(frame), dtype={"zip": str}, compression="gzip")
        self.assert_read_as(path, expected.assign(dose=expected["dose"] / 100), "--layout", self.layout)

    def test_every_format_gives_the_model_and_the_predictions_of_csv(self):
        frame, folder = visits(), self.folder
        frame.to_csv(folder / "t.csv", index=False)
        frame.to_csv(folder / "t.csv.gz", index=False)
        frame.to_json(folder / "t.jsonl.gz", orient="records", lines=True, date_format="iso")
        with zipfile.ZipFile(folder / "t.zip", "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr("codes.csv", "code,meaning\n")
            archive.write(folder / "t.csv", "export/visits.csv")
        with pandas.ExcelWriter(folder / "t.xlsx") as writer:
            frame.head(9).to_excel(writer, sheet_name="Sample", index=False)
            frame.to_excel(writer, sheet_name="All", index=False)
        (folder / "t.txt").write_bytes(fixed_width(frame))
        coded = frame.assign(back=(frame["back"] == "yes").astype(int))
        pyreadstat.write_sav(coded, folder / "t.sav", variable_value_labels={"back": {0: "no", 1: "yes"}})
        pyreadstat.write_xport(frame, folder / "t.xpt")
        frame.to_stata(folder / "t.dta", write_index=False, version=118)
        settings = {"t.zip": {"member": "visits.csv"}, "t.xlsx": {"sheet": "All"}, "t.txt": {"layout": self.layout}}
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", tributary.TributaryWarning)
            reference = tributary.fit(folder / "t.csv", "back", **OPTIONS)
            expected = reference.predict_proba(frame)
            self.assertGreater(len(numpy.unique(expected[:, 1])), 3)
            for name in ("t.csv.gz", "t.zip", "t.xlsx", "t.txt", "t.sav", "t.xpt", "t.dta", "t.jsonl.gz"):
                with self.subTest(name):
                    options = settings.get(name, {})
                    numpy.testing.assert_array_equal(reference.predict_proba(folder / name, **options), expected)
                    model = tributary.fit(folder / name, "back", **options, **OPTIONS)
                    # The model remembers sheet, member and layout, and still reads other tables.
                    numpy.testing.assert_array_equal(model.predict_proba(folder / name), model.predict_proba(frame))
                    # The trees depend on the column order, and JSON Lines files do not define one.
                    if "jsonl" not in name:
                        numpy.testing.assert_allclose(model.predict_proba(frame), expected, atol=1e-5)


if __name__ == "__main__":
    unittest.main()
