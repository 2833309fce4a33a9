"""Builds the corpora from tiny made-up files in the sources' formats. Nothing is read from the network."""

import contextlib
import importlib.util
import io
import itertools
import json
import tempfile
import unittest
import zipfile
from pathlib import Path

import pandas
from build_corpora import main
from corpora import discharges, health_pages, occupations, vaers
from corpora.sources import Files, Source


def make_survey() -> pandas.DataFrame:
    """Two adults, a child and an infant, with the columns and types of the R package nhds."""
    factors = {
        "age_unit": ["years", "years", "months", "years"], "sex": "male", "dc_status": "dead", "region": "west", "n_beds": "500+",
        "hospital_ownership": "non_profit", "payor_primary": "self pay", "adm_type": "urgent", "adm_origin": "Clinic",
    }
    codes = dict.fromkeys(discharges.DIAGNOSES + discharges.PROCEDURES) | {
        "dx01": "0389", "dx02": "486-", "dx03": "0389", "dx15": ["V5867", None, None, None], "pc01": ["062", None, None, None],
    }
    survey = pandas.DataFrame({"age": [18, 17, 20, 90], "care_days": 3, **factors, **codes})
    return survey.astype(dict.fromkeys(factors, "category") | dict.fromkeys(codes, pandas.StringDtype("python")))


class Corpora(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def write_zip(self, name: str, members: dict[str, str]) -> None:
        with zipfile.ZipFile(self.folder / name, "w") as archive:
            for member, text in members.items():
                archive.writestr(member, text.encode("latin-1"))

    def write_vaers(self, symptom_rows: list[str]) -> None:
        """Every year gets three reports, and these rows under the published header of 11 columns."""
        header = "VAERS_ID," + ",".join(f"SYMPTOM{number},SYMPTOMVERSION{number}" for number in range(1, 6))
        symptoms = "\r\n".join([header, *symptom_rows, ""])
        for year, source in vaers.SOURCES.items():
            reports = "VAERS_ID,STATE,SYMPTOM_TEXT,DIED,L_THREAT,ER_VISIT,HOSPITAL,DISABLE,RECOVD,NUMDAYS\n"
            reports += f"01,WI,Rash,,Y,,Y,,N,8\n02,TX,Fever {year},,,Y,,,U,\n03,PR,Cough,,,,,,Y,0\n"
            self.write_zip(source.name, {f"{year}VAERSDATA.csv": reports, f"{year}VAERSSYMPTOMS.csv": symptoms})

    def build(self, corpus: str, name: str = "") -> pandas.DataFrame:
        with contextlib.redirect_stdout(io.StringIO()) as output:
            main([corpus, "--out", str(self.folder / "out"), "--from", *map(str, self.folder.iterdir())])
        self.assertNotIn("This is the measured table", output.getvalue())
        return pandas.read_csv(self.folder / f"out/{name or corpus}.csv.gz", dtype=str, keep_default_na=False)

    def test_osha_omits_repeated_texts_small_states_and_other_years(self) -> None:
        rows = [f"1/2/2015,NEW YORK,Fall  {number}.,4330" for number in range(50)]
        rows += ["1/3/2015,NEW YORK,FALL 1.,64", "1/3/2015,NEW YORK,,64", "1/3/2015,GUAM,Cut.,64", "1/3/2017,NEW YORK,Late.,64"]
        rows += ["12/31/2016,NEW YORK,Oil at 300°.,533"]
        self.write_zip("severeinjury.csv.zip", {"severeinjury.csv": "\n".join(["EventDate,State,Final Narrative,Event", *rows])})
        table = self.build("osha").to_numpy().tolist()
        self.assertEqual(len(table), 51)
        self.assertIn(["new-york", "Fall 1.", "Falls to lower level", "train"], table)
        self.assertIn(["new-york", "Oil at 300°.", "Exposure to temperature extremes", "validation"], table)

    def test_msha_is_split_by_year(self) -> None:
        dates = pandas.to_datetime(["2011-05-01"] * 50 + ["2012-05-01", "2013-05-01"])
        raw = {"ACCIDENT_DT": dates, "FIPS_STATE_CD": 54, "INJ_BODY_PART": "ANKLE", "NARRATIVE": [f"Slip {row}" for row in range(52)]}
        pandas.DataFrame(raw).to_excel(self.folder / "msha.xlsx", index=False)
        table = self.build("msha")
        self.assertEqual(table[table["split"] != "train"].to_numpy().tolist(), [["wv", "Slip 50", "ankle", "validation"]])

    def test_vaers_joins_the_symptoms_and_keeps_unknown_outcomes_missing(self) -> None:
        self.write_vaers(["01,F,8.1,B,8.1,C,8.1,D,8.1,E,8.1", "01,A,8.1,,,,,,,,"])
        rows = self.build("vaers").to_csv(index=False).splitlines()
        self.assertEqual(rows[1:3], ["1,wi,1990,Rash,A|B|C|D|E|F,1,1,0,0,1,1", "2,tx,1990,Fever 1990,,0,0,0,1,,"])
        self.assertEqual(len(rows), 2 + len(vaers.SOURCES))

    def test_vaers_keeps_the_symptoms_of_rows_with_3_or_13_fields(self) -> None:
        regular, short, long = '01,"B, mild",8.1,,,,,,,,', "01,A,8.1", "02,C,8.1,D,8.1,E,8.1,F,8.1,G,8.1,,"
        # pandas treats a long first row differently from a later one.
        for rows in itertools.permutations([regular, short, long]):
            with self.subTest(rows=rows):
                self.write_vaers(list(rows))
                self.assertEqual(self.build("vaers")["symptoms"].tolist()[:2], ["A|B, mild", "C|D|E|F|G"])

    def test_vaers_refuses_a_value_in_a_surplus_field(self) -> None:
        self.write_vaers(["01,A,8.1,,,,,,,,", "", "02,B,8.1,,,,,,,,,,C"])
        with self.assertRaisesRegex(SystemExit, "line 4 of 1990VAERSSYMPTOMS.csv in .*1990VAERSData.zip has a value beyond the header's 11"):
            self.build("vaers")

    def test_no_title_of_an_announcement_reveals_its_code(self) -> None:
        job = {"position_title": "Nurse 0610 II", "agency": "Clinic", "subagency": None, "appointment_type": "Term"}
        dated = [("2024-07-31", "0610 - Nurse"), ("2024-08-01", "0610"), ("2025-01-01", "0610"), ("2024-07-01", "0000")]
        for source in occupations.SOURCES.values():
            jobs = [{**job, "open_date": date, "occupation_series": [series]} for date, series in dated]
            (self.folder / source.name).write_text(json.dumps(jobs))
        (self.folder / occupations.CODES.name).write_text('{"0610": "NURSE ", "610": "NURSE"}')
        table = self.build("occupations", "jobs")
        self.assertEqual(table["split"].value_counts().to_dict(), {"train": 15, "validation": 15, "test": 15})
        self.assertEqual(table[["title", "office", "series"]].drop_duplicates().to_numpy().tolist(), [["Nurse II", "", "0610"]])

    def test_discharges_are_adults_stays_with_distinct_unpadded_codes(self) -> None:
        self.assertEqual(discharges.select_stays(make_survey()).to_csv(index=False).splitlines(), [
            "site,age,sex,payer,admission,origin,diagnoses,procedures,status,days",
            "west non_profit 500+,18,male,self pay,urgent,Clinic,0389;486;V5867,062,dead,3",
            "west non_profit 500+,90,male,self pay,urgent,Clinic,0389;486,none,dead,3",
        ])

    @unittest.skipUnless(importlib.util.find_spec("rdata"), "needs benchmarks/requirements.txt")
    def test_discharges_are_read_from_a_file_of_r(self) -> None:
        import rdata

        rdata.write_rda(self.folder / discharges.SOURCE.name, {"nhds2010": make_survey()}, compression="bzip2")
        self.assertEqual(self.build("discharges").to_csv(), discharges.select_stays(make_survey()).to_csv())

    def test_a_health_page_has_its_subject_and_distinct_answers(self) -> None:
        answers = "".join(f"<QAPair><Answer>{text}</Answer></QAPair>" for text in ("Rest\n well.", "", "Rest well.", "Drink."))
        page = f"<Document><Focus>Cold</Focus><QAPairs>{answers}</QAPairs></Document>"
        pages = {"8_NHLBI_QA_XML/01.xml": page, "9_CDC_QA/01.xml": page, "10_MPlus_ADAM_QA/01.xml": page.replace("Cold", "Flu")}
        self.write_zip(health_pages.SOURCE.name, {f"MedQuAD/{name}": text for name, text in pages.items()})
        table = self.build("health-pages")
        self.assertEqual(table[["document", "text"]].to_numpy().tolist(), [["NHLBI-01", "Cold\n\nRest well.\n\nDrink."]])

    def test_a_download_is_cached_and_a_failed_one_is_not(self) -> None:
        original, files = self.folder / "original.csv", Files(self.folder / "cache")
        source = Source(original.as_uri(), "commit", "copy.csv")
        with contextlib.redirect_stdout(io.StringIO()):
            with self.assertRaisesRegex(SystemExit, "cannot download .* --from"):
                files.find(source)
            original.write_text("first")
            files.find(source)
        original.write_text("second")
        self.assertEqual(files.find(source).read_text(), "first")
        with self.assertRaisesRegex(SystemExit, "no existing file copy.csv"):
            Files(files.cache, [original]).find(source)


if __name__ == "__main__":
    unittest.main()
