"""Builds the documentation site of a small test repository, using the real MkDocs configuration and hooks."""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

FILES = {
    "README.md": "# Home\n\n[guide](docs/agency/new.md#tls-and-more) [folder](code/) [hidden](.ci/run)\n",
    "docs/README.md": "# Manual\n\n[overview](../README.md) [examples](../examples/)\n",
    "examples/README.md": "# Examples\n\n[manual](../docs/README.md) ![plot](plot.png)\n",
    "examples/plot.png": "",
    "docs/agency/new.md": "# A new guide\n\n```sh build\na\n```\n\n## `[tls]`, and more\n\n```\nb\n```\n\n"
    "[file](../../code/lib.rs)\n",
    "code/lib.rs": "type Bytes = Vec<u8>;\n",
    ".ci/run": "true\n",
    "python/src/tributary/__init__.py": 'from .sweep import sweep\n__all__ = ["sweep"]\n',
    "python/src/tributary/sweep.py": 'def sweep():\n    """Runs a grid."""\n',
    "python/src/tributary/federation/__init__.py": "",
}


class SiteTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(Path(__file__).parents[1], self.root / "docs/site")
        for path, text in FILES.items():
            self.write(path, text)
        for arguments in (["init", "--quiet"], ["add", "."]):
            subprocess.run(["git", *arguments], cwd=self.root, check=True)

    def write(self, path: str, text: str) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def read(self, path: str) -> str:
        return (self.root / "target/site" / path).read_text()

    def build(self, exit_code: int) -> str:
        command = [sys.executable, "-m", "mkdocs", "build", "--strict", "--config-file", "docs/site/mkdocs.yml"]
        result = subprocess.run(command, cwd=self.root, capture_output=True, text=True, check=False)
        self.assertEqual(result.returncode, exit_code, result.stderr)
        return result.stdout + result.stderr

    def test_pages_tracked_sources_and_docstrings_are_published(self) -> None:
        self.write("code/untracked.key", "secret")
        self.build(0)
        self.assertIn("A new guide", self.read("index.html"))
        self.assertIn('href="../../source/code/lib.rs.html"', self.read("docs/agency/new.html"))
        self.assertIn("Vec&lt;u8&gt;", self.read("source/code/lib.rs.html"))
        self.assertIn("true", self.read("source/dot-ci/run.html"))
        self.assertNotIn("untracked", self.read("source/code.html"))
        self.assertIn("Runs a grid.", self.read("search/search_index.json"))
        self.assertNotRegex(self.read("index.html"), r'(src|href)="(https?:)?//')

    def test_the_front_page_opens_the_site_and_links_follow_it(self) -> None:
        self.build(0)
        self.assertIn('<a href="overview.html">overview</a>', self.read("index.html"))
        self.assertIn('<a href="examples/index.html">examples</a>', self.read("index.html"))
        self.assertIn('<a href="../index.html">manual</a>', self.read("examples/index.html"))
        self.assertIn('<a href="source/code.html">folder</a>', self.read("overview.html"))
        self.assertTrue((self.root / "target/site/examples/plot.png").is_file())

    def test_each_kind_of_broken_link_fails(self) -> None:
        links = ["gone.md", "docs/agency/new.md#gone", "#absent", "code/gone.rs", "gone/", "/README.md"]
        self.write("README.md", "# Home\n\n" + " ".join(f"[link]({link})" for link in links))
        output = self.build(1)
        for link in links:
            self.assertRegex(output, f"WARNING.*'{link}'")

    def test_a_page_outside_the_navigation_fails(self) -> None:
        self.write("docs/stray.md", "# Stray\n")
        self.assertIn("not in the navigation: docs/stray.md", self.build(1))

    def test_an_image_on_another_host_fails(self) -> None:
        self.write("README.md", "# Home\n\n![badge](https://example.invalid/badge.svg)\n")
        self.assertIn("from another host", self.build(1))
