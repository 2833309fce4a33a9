"""MkDocs hooks that build the site from the repository's Markdown files, wherever they are."""

from __future__ import annotations

import os
import posixpath
import subprocess
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote, urlsplit
from xml.etree.ElementTree import Element

import python_api
from markdown import Extension, Markdown
from markdown.treeprocessors import Treeprocessor
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page
from source_pages import SourcePages

ROOT = Path(__file__).resolve().parents[2]


class RepositoryMarkdown(Extension, Treeprocessor):
    """Adapts a page that was written for a viewer like GitHub. MkDocs validates the resulting links afterwards."""

    page: str
    sources: SourcePages

    def extendMarkdown(self, md: Markdown) -> None:
        # After inline markup is parsed (priority 20), and before MkDocs resolves links (priority 0).
        md.treeprocessors.register(self, "repository", 1)

    def run(self, root: Element) -> None:
        folder = posixpath.dirname(self.page)
        for link in root.iter("a"):
            url = urlsplit(link.get("href", ""))
            if url.path and not url.scheme and not url.netloc:
                target = self.sources.add(posixpath.normpath(posixpath.join(folder, unquote(url.path))))
                if target:
                    link.set("href", url._replace(path=quote(posixpath.relpath(target, folder or "."))).geturl())
        for image in root.iter("img"):
            if urlsplit(image.get("src", "")).netloc:
                raise PluginError(f"{self.page} loads {image.get('src')} from another host: put the image in docs/images")
        for code in root.iterfind(".//td//code"):
            code.text = (code.text or "").replace("\\|", "|")


EXTENSION = RepositoryMarkdown()


def on_config(config: MkDocsConfig) -> None:
    """Registers the Markdown extension."""
    extensions: list[Any] = config.markdown_extensions
    extensions.append(EXTENSION)


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Adds all pages and images, and derives the navigation from them."""
    paths = list_files("--cached", "--others", "--exclude-standard")
    for path in paths:
        is_page = path.endswith(".md") and not any(fnmatchcase(path, pattern) for pattern in config.extra["not_pages"])
        if is_page or any(fnmatchcase(path, pattern) for pattern in config.extra["images"]):
            address = config.extra["addresses"].get(path)
            files.append(File(path, str(ROOT), config.site_dir, config.use_directory_urls, dest_uri=address))
            config.watch.append(str(ROOT / path))
    reference = python_api.render(ROOT / "python/src", config.extra["python_packages"])
    files.append(File.generated(config, "docs/reference/python-api.md", content=reference))
    pages = {file.src_uri: file.content_string for file in files.documentation_pages()}
    config.nav = build_navigation(pages, config.extra["sections"])
    EXTENSION.sources = SourcePages(ROOT, list_files("--cached"), files, config)


def on_page_markdown(markdown: str, page: Page, **_: object) -> None:
    """Stores the current page's path, against which its relative links are resolved."""
    EXTENSION.page = page.file.src_uri


def list_files(*options: str) -> list[str]:
    """Returns the existing files that `git ls-files` lists with these options."""
    listing = subprocess.run(["git", "ls-files", "-z", *options], cwd=ROOT, capture_output=True, check=False)
    if listing.returncode != 0:
        raise PluginError(f"build the site in a git checkout: {os.fsdecode(listing.stderr)}")
    return sorted({path for path in os.fsdecode(listing.stdout).split("\0") if (ROOT / path).is_file()})


def build_navigation(pages: dict[str, str], sections: dict[str, list[str]]) -> list[dict[str, list[str]]]:
    """Assigns every page, given with its text, to a section. MkDocs takes the titles from the pages."""
    remaining = set(pages)
    navigation = []
    for title, patterns in sections.items():
        overview, folder = pages.get(patterns[0], ""), posixpath.dirname(patterns[0]) or "."
        members = []
        for pattern in patterns:
            matches = [page for page in remaining if fnmatchcase(page, pattern)]
            positions = [len(overview.partition("](" + posixpath.relpath(page, folder))[0]) for page in matches]
            members += [page for _, page in sorted(zip(positions, matches))]
            remaining.difference_update(matches)
        if members:
            navigation.append({title: members})
    if remaining:
        raise PluginError(f"not in the navigation: {', '.join(sorted(remaining))}. Extend `sections` in docs/site/mkdocs.yml")
    return navigation
