"""Plain HTML views of the source files and folders that pages link to, so that the site needs no code host."""

from __future__ import annotations

import posixpath
from html import escape
from pathlib import Path, PurePosixPath
from urllib.parse import quote

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

TEMPLATE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>{title}</title>
<body style="font-family: system-ui, sans-serif; line-height: 1.5; margin: 2rem">
<a href="{home}">Tributary documentation</a><h1>{title}</h1>{body}</body></html>
"""


class SourcePages:
    """Adds views to the site on demand. Only files that git tracks are published."""

    def __init__(self, root: Path, tracked: list[str], files: Files, config: MkDocsConfig) -> None:
        self.root, self.tracked, self.files, self.config = root, set(tracked), files, config
        self.folders: dict[str, set[str]] = {}
        for path in map(PurePosixPath, tracked):
            for child, parent in zip([path, *path.parents], path.parents):
                self.folders.setdefault(str(parent), set()).add(str(child))

    def add(self, path: str) -> str | None:
        """Returns the path within the site for a repository path, or None if git tracks no such file or folder."""
        if path in self.files.src_uris:
            return path
        # As on GitHub, a link to a folder shows its README.
        if (readme := f"{path}/README.md") in self.files.src_uris:
            return readme
        if path not in self.tracked and path not in self.folders:
            return None
        # MkDocs and many web servers hide names that begin with a dot.
        uri = f"source/{path}.html".replace("/.", "/dot-")
        if uri not in self.files.src_uris:
            folder = posixpath.dirname(uri)
            body = self._render_folder(path, folder) if path in self.folders else self._render_file(path)
            file = File(uri, None, self.config.site_dir, use_directory_urls=False)
            file.content_string = TEMPLATE.format(title=escape(path), home=posixpath.relpath("index.html", folder), body=body)
            self.files.append(file)
        return uri

    def _render_folder(self, path: str, base: str) -> str:
        items = []
        for child in sorted(self.folders[path]):
            if uri := self.add(child):
                href = quote(posixpath.relpath(self.files.src_uris[uri].dest_uri, base))
                name = posixpath.basename(child) + ("/" if child in self.folders else "")
                items.append(f'<li><a href="{href}">{escape(name)}</a></li>')
        return f"<ul>{''.join(items)}</ul>"

    def _render_file(self, path: str) -> str:
        try:
            return f"<pre>{escape((self.root / path).read_text(encoding='utf-8'), quote=False)}</pre>"
        except UnicodeDecodeError:
            return "<p>This is a binary file. Open it in a checkout of the repository.</p>"
