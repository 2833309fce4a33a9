"""Tests `tributary convert FOLDER`: repeated conversions, limits, and folders that Python's functions receive."""

import json
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import tomllib
from tributary import TributaryWarning
from tributary._documents import folder, hashes, output, worker
from tributary._documents.formats import EXTENSIONS
from tributary._program import find
from tributary._texts import texts_file

from .samples import docx, line, mail, pdf, run

ROOT = Path(__file__).parents[3]


class Folders(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.source, self.out = self.root / "reports", self.root / "texts"

    def write(self, files):
        for name, data in files.items():
            (self.source / name).parent.mkdir(parents=True, exist_ok=True)
            (self.source / name).write_bytes(data)

    def convert(self, *options, code=0, python=sys.executable):
        command = [find(), "convert", self.source, "--out", self.out, "--python", python, *options]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done.stderr)
        return done.stdout + done.stderr

    def texts(self):
        return {
            str(path.relative_to(self.out)): path.read_text().strip() for path in self.out.rglob("*.txt") if path.is_file()
        }

    def test_the_log_names_a_link_and_texts_follow_it(self):
        self.write({"a.html": b"one"})
        self.convert()
        link = self.root / "latest"
        link.symlink_to("reports")
        self.source = link
        self.convert()
        self.assertEqual(json.loads((self.out / output.LOG).read_text().splitlines()[0])["folder"], str(link))
        (self.root / "newer").mkdir()
        link.unlink()
        link.symlink_to("newer")
        self.write({"b.html": b"two"})
        self.convert()
        self.assertEqual(self.texts(), {"b.html.txt": "two"})

    def test_texts_follow_their_documents_under_stable_names(self):
        self.write({"a.pdf": pdf(line("one")), "old/b.eml": mail("two"), "c.html": b"three", "d.rtf": rb"{\rtf1 four}"})
        self.assertIn("attachments and embedded objects: 1 in 1 file", self.convert())
        self.assertEqual(
            self.texts(), {"a.pdf.txt": "one", "old/b.eml.txt": "two", "c.html.txt": "three", "d.rtf.txt": "four"}
        )
        self.assertEqual(self.out.stat().st_mode & 0o777, 0o700)
        written = (self.out / "a.pdf.txt").stat().st_mtime_ns
        (self.source / "old/b.eml").unlink()
        self.write(
            {
                "a.docx": docx(f"<p>{run('five')}</p>"),
                "a.txt": b"six",
                "a.pdf.txt": b"seven",
                "c.html": b"eight",
                "d.rtf": b"?",
            }
        )
        with (self.out / ".conversion.jsonl").open("a") as log:
            log.write('{"file": "interrup')
        self.assertIn("(3 new, 1 changed, 1 unchanged, 2 removed); 1 refused", self.convert())
        expected = {
            "a.pdf.txt": "one",
            "a.docx.txt": "five",
            "a.txt": "six",
            "a.pdf.txt.txt": "seven",
            "c.html.txt": "eight",
        }
        self.assertEqual(self.texts(), expected)
        self.assertEqual((self.out / "a.pdf.txt").stat().st_mtime_ns, written)
        self.assertFalse((self.out / "old").exists())

    def test_an_unchanged_folder_is_neither_read_nor_written(self):
        def convert():
            with (
                mock.patch.object(hashes, "_hash_file", wraps=hashes._hash_file) as hashing,
                mock.patch.object(worker, "_start", wraps=worker._start) as starting,
                mock.patch("sys.stderr"),
            ):
                said = folder.convert_folder(folder.Request(str(self.source), str(self.out), False, 60, 512, {}))
            return said, hashing.call_count, starting.call_count

        def stamps():
            return {path: path.stat().st_ctime_ns for path in [self.out, *self.out.iterdir()] if path.name != output.CACHE}

        self.enterContext(mock.patch.object(hashes, "SETTLE_NANOSECONDS", 0))
        self.enterContext(mock.patch.object(worker, "count_cores", lambda: 2))
        self.write({"a.txt": b"one", "b.txt": b"two", "c.txt": b"six", "d.pdf": b"damaged"})
        self.assertEqual(convert()[2], 2)
        before = stamps()
        self.assertEqual(convert()[1:], (0, 0))
        os.utime(self.source / "a.txt", (1, 1))
        said, *work = convert()
        self.assertIn("3 unchanged, 0 removed); 1 refused", said)
        self.assertEqual((work, stamps()), ([1, 0], before))
        # A copy that keeps the size and the time of modification is still another file.
        self.write({"new": b"ten"})
        os.utime(self.source / "new", (1, 1))
        (self.source / "new").replace(self.source / "a.txt")
        self.assertIn("1 changed", convert()[0])

    def test_a_folder_without_a_cache_or_from_another_converter_keeps_its_records(self):
        self.write({"a.html": b"a", "b.pdf": b"damaged"})
        self.convert()
        log, written = self.out / output.LOG, (self.out / "a.html.txt").stat().st_ctime_ns
        header, *lines = map(json.loads, log.read_text().splitlines())
        log.write_text(
            "".join(json.dumps(line) + "\n" for line in [header, *({**each, "input_sha256": "0"} for each in lines)])
        )
        (self.out / output.CACHE / "hashes.json").write_text("[")
        self.assertIn("(0 new, 0 changed, 1 unchanged, 0 removed); 1 refused", self.convert())
        self.assertEqual((self.out / "a.html.txt").stat().st_ctime_ns, written)

    def test_files_of_others_are_neither_replaced_nor_deleted(self):
        self.write({"a.html": b"a", "b.html": b"b", "c.html": b"c"})
        self.convert()
        own = dict.fromkeys(["a.html.txt", "b.html.txt", "d.html.txt", "notes.txt"], "mine")
        for name, text in own.items():
            (self.out / name).write_text(text)
        (self.source / "a.html").unlink()
        (self.out / "linked").symlink_to(self.root)
        self.write({"b.html": b"changed", "d.html": b"d", "linked/e.html": b"e"})
        self.assertIn("'a.html.txt' was edited or added", self.convert("--replace"))
        self.assertEqual(self.texts(), {**own, "c.html.txt": "c"})
        self.assertFalse((self.root / "e.html.txt").exists())

    def test_an_empty_or_different_folder_removes_nothing_unasked(self):
        self.write({"a.html": b"a"})
        self.convert()
        (self.source / "a.html").unlink()
        self.assertIn("mounted", self.convert(code=1))
        self.source = self.root / "other"
        self.write({"b.html": b"b"})
        self.assertIn("--replace", self.convert(code=1))
        self.assertEqual(self.texts(), {"a.html.txt": "a"})
        self.convert("--replace")
        self.assertEqual(self.texts(), {"b.html.txt": "b"})
        self.out = self.source / "texts"
        self.assertIn("overlap", self.convert(code=1))

    @unittest.skipUnless(sys.platform == "linux", "only Linux limits the memory")
    def test_a_bad_file_costs_only_itself(self):
        self.write({"big.docx": docx(" " * (40 << 20)), "cut.docx": docx("")[:60], "good.html": b"good"})
        (self.source / "link.html").symlink_to("good.html")
        said = self.convert("--max-memory", "16")
        for problem in ("'big.docx' needs more than 16 MiB", "'cut.docx' is damaged", "'link.html' is a link"):
            self.assertIn(problem, said)
        (self.source / "big.docx").unlink()
        self.write({"long.pdf": pdf(*[line("page")] * 20_000)})
        self.assertIn("'long.pdf' exceeds the time limit", self.convert("--max-seconds", "1"))
        self.assertEqual(self.texts(), {"good.html.txt": "good"})

    def test_missing_libraries_are_named_as_the_extra_lists_them(self):
        self.write({"a.html": b"a"})
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", self.root / "bare"], check=True)
        extra = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]["documents"]
        self.assertIn(" ".join(f"'{each}'" for each in extra), self.convert(code=1, python=self.root / "bare/bin/python"))

    def test_the_programs_know_the_same_documents(self):
        self.assertIn(f'"{output.CACHE}"', (ROOT / "agency-node/node-daemon/src/datasets/converted.rs").read_text())
        self.assertIn(f'"{EXTENSIONS}"', (ROOT / "agency-node/formats/src/reader/format/folder/markup.rs").read_text())

    def test_python_converts_only_folders_of_documents(self):
        self.write({"a.txt": b"a"})
        self.assertEqual(texts_file(self.source, self.root / "run"), self.source)
        self.write({"b.html": b"<p>b", "c.pdf": b""})
        (self.root / "reports.card.toml").write_text("columns.text.about = 'A report.'")
        with self.assertWarnsRegex(TributaryWarning, "'c.pdf' is empty"):
            self.out = texts_file(self.source, self.root / "run")
        self.assertEqual(self.texts(), {"a.txt": "a", "b.html.txt": "b"})
        self.assertIn("A report.", self.out.with_suffix(".card.toml").read_text())
        self.write({f"{number}.png": b"" for number in range(4)})
        self.assertEqual(texts_file(self.source, self.root / "run"), self.source)
        self.assertEqual(texts_file(self.source, self.root / "run", "*.txt"), self.source)
        with self.assertWarns(TributaryWarning):
            self.assertEqual(texts_file(self.source, self.root / "run", "*.html"), self.out)
