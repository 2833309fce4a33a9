"""Tests that generated reports keep every character, number and column, whichever program saves them in whichever format."""

import re
import unittest
from collections import Counter

from tributary._documents.formats import read_document

from . import reports


class NumbersCase(unittest.TestCase):
    def compare(self, report, name, data):
        with self.subTest(name):
            text, expected = read_document(name, data, Counter()), report.text()
            self.assertEqual(*(re.findall(r"\d+(?:[.,]\d+)?|[⁰¹²³⁴-⁹]+|[₀-₉]+", each) for each in (text, expected)))
            # The Symbol font has one glyph for the Greek letter and the micro sign.
            self.assertEqual(*(re.sub(r"[\s|]", "", each).replace("\xb5", "\u03bc") for each in (text, expected)))
            lines = [line.replace("\xb5", "\u03bc") for line in text.splitlines() if "|" in line or line.startswith("Row")]
            rows = [[cell.strip() for cell in line.split("|")] for line in lines]
            self.assertEqual([row + [""] * (len(rows[0]) - len(row)) for row in rows], report.rows())


class Libraries(NumbersCase):
    def test_reports_keep_their_numbers(self):
        writers = {"pdf": reports.as_pdf, "docx": reports.as_word, "html": reports.as_html, "eml": reports.as_mail}
        for seed in range(3):
            report = reports.generate(seed)
            for extension, write in writers.items():
                self.compare(report, f"{seed}.{extension}", write(report))
