"""Tests that generated reports keep their numbers in each format that LibreOffice saves."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from . import reports
from .test_numbers import NumbersCase


@unittest.skipUnless(shutil.which("soffice"), "LibreOffice is not installed")
class LibreOffice(NumbersCase):
    def test_reports_keep_their_numbers(self):
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        generated = {seed: reports.generate(seed) for seed in range(3, 30)}
        for seed, report in generated.items():
            (root / f"{seed}.docx").write_bytes(reports.as_word(report))
            self.compare(report, f"{seed} by ReportLab.pdf", reports.as_pdf(report))
        for extension in ("pdf", "docx", "rtf", "html"):
            command = ["soffice", f"-env:UserInstallation={root.as_uri()}/profile", "--headless", "--convert-to", extension]
            subprocess.run([*command, "--outdir", root / "saved", *root.glob("*.docx")], check=True, capture_output=True)
            for seed, report in generated.items():
                self.compare(report, f"{seed}.{extension}", (root / f"saved/{seed}.{extension}").read_bytes())
