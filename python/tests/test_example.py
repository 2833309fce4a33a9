"""The command that writes the guides' tables."""

from __future__ import annotations

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path


class ExampleTest(unittest.TestCase):
    def test_it_can_be_repeated_but_overwrites_no_other_table(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        command = [sys.executable, "-m", "tributary.example", str(folder)]
        for _ in range(2):
            subprocess.run(command, check=True, capture_output=True)
        self.assertEqual(len((folder / "cohort/west/patients.csv").read_text().splitlines()), 4001)

        (folder / "visits.csv").write_text("mine\n")
        refused = subprocess.run(command, check=False, capture_output=True, text=True)
        self.assertEqual(refused.returncode, 1)
        self.assertIn("visits.csv exists and is not the example table", refused.stderr)
        self.assertEqual((folder / "visits.csv").read_text(), "mine\n")


if __name__ == "__main__":
    unittest.main()
