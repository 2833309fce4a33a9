"""Tests the package's page: the README's links and the project URLs, with and without a known repository."""

from __future__ import annotations

import base64
import email
import hashlib
import re
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

import markdown

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "python" / "build"))

import tributary_page as page

REPOSITORY = page.Repository("owner/name", "abc")
PREFIX = re.compile(r"https://(github\.com/owner/name/blob|raw\.githubusercontent\.com/owner/name)/abc/")


def list_targets(text: str) -> list[str]:
    return re.findall(r'(?:href|src)="([^"]*)"', markdown.markdown(text, extensions=["fenced_code", "tables"]))


class PackagePage(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_no_link_of_the_readme_stays_relative(self) -> None:
        readme = (ROOT / "README.md").read_text(encoding="utf-8")
        external = [target for target in list_targets(readme) if "://" in target]
        self.assertEqual(list_targets(page.render(readme, None)), external)
        targets = list_targets(page.render(readme, REPOSITORY))
        self.assertEqual(len(targets), len(list_targets(readme)))
        paths = [PREFIX.sub("", target) for target in targets if PREFIX.match(target)]
        self.assertEqual(len(paths), len(targets) - len(external))
        for path in [*paths, *page.PROJECT_PAGES.values()]:
            self.assertTrue((ROOT / path.partition("#")[0]).exists(), path)

    def test_images_name_their_contents_and_code_stays(self) -> None:
        kept = "`a[0](b)` [c](https://example.org)\n```\nd[1](e)\n```\n"
        text = f"{kept}![f](g.svg) [`h`](#i)"
        self.assertEqual(page.render(text, None), f"{kept}f `h`")
        self.assertEqual(
            page.render(text, REPOSITORY),
            f"{kept}![f](https://raw.githubusercontent.com/owner/name/abc/g.svg) "
            "[`h`](https://github.com/owner/name/blob/abc/README.md#i)",
        )

    def test_only_a_remote_on_github_counts_and_its_credentials_are_dropped(self) -> None:
        def git(*arguments: str) -> str:
            settings = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
            return subprocess.check_output(["git", *settings, *arguments], cwd=self.folder, text=True).strip()

        self.assertIsNone(page.find_repository(self.folder))
        git("init", "--quiet")
        git("commit", "--quiet", "--allow-empty", "--message=first")
        self.assertIsNone(page.find_repository(self.folder))
        known = page.Repository("owner/name", git("rev-parse", "HEAD"))
        for remote, expected in [
            ("file:///clones/github.com/owner/name", None),
            ("https://git.example.org/owner/name", None),
            ("https://github.com/owner/name", known),
            ("https://user:token@github.com/owner/name.git", known),
            ("git@github.com:owner/name.git", known),
        ]:
            git("config", "remote.origin.url", remote)
            self.assertEqual(page.find_repository(self.folder), expected, remote)
        (self.folder / "unpacked").mkdir()
        self.assertIsNone(page.find_repository(self.folder / "unpacked"))

    def test_a_wheel_gets_the_urls_once_and_stays_valid(self) -> None:
        wheel, name = self.folder / "a.whl", "a.dist-info/METADATA"
        program = zipfile.ZipInfo("a.data/scripts/a")
        program.external_attr = 0o100755 << 16
        with zipfile.ZipFile(wheel, "w") as packed:
            packed.writestr(program, "code")
            packed.writestr(name, "Name: a\n\nThe page.\n\nMore.")
            packed.writestr("a.dist-info/RECORD", f"{name},sha256=old,1\na.dist-info/RECORD,,\n")
        for _ in range(2):
            page.add_urls_to_wheel(wheel, REPOSITORY)
        with zipfile.ZipFile(wheel) as packed:
            metadata, rows = packed.read(name), packed.read("a.dist-info/RECORD").decode().splitlines()
            self.assertEqual(packed.getinfo(program.filename).external_attr, program.external_attr)
        parsed = email.message_from_bytes(metadata)
        self.assertEqual(parsed.get_all("Project-URL", []).count("Source, https://github.com/owner/name"), 1)
        self.assertEqual(parsed.get_payload(), "The page.\n\nMore.")
        digest = base64.urlsafe_b64encode(hashlib.sha256(metadata).digest()).decode().rstrip("=")
        self.assertEqual(rows, ["a.dist-info/RECORD,,", f"{name},sha256={digest},{len(metadata)}"])


if __name__ == "__main__":
    unittest.main()
