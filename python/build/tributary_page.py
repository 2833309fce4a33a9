"""Prepares the package's page on an index such as PyPI, where the README's relative links would lead nowhere.

The sources name no repository, so its address comes from the checkout's remote `origin`, which is also set in a workflow.
Without a remote on GitHub, the page has neither such links nor project URLs. This module needs only the standard library.
"""

from __future__ import annotations

import base64
import hashlib
import re
import subprocess
import zipfile
from dataclasses import dataclass
from pathlib import Path

#: A remote over HTTPS or SSH. Credentials may precede the host, and must stay out of the package.
REMOTE = re.compile(r"(?:(?:https|ssh)://)?(?:[^@/]+@)?github\.com[:/](?P<name>[\w.-]+/[\w.-]+?)(?:\.git)?/?")
#: Code, which stays as it is, or a link or image whose target has no scheme.
CODE_OR_LINK = re.compile(r"(`+)[\s\S]*?\1|(?P<image>!?)\[(?P<text>[^\[\]]*)\]\((?![a-z]+:)(?P<target>[^()\s]+)\)")
PROJECT_PAGES = {"Documentation": "README.md#documentation", "Changelog": "CHANGELOG.md", "Security": "SECURITY.md"}


@dataclass(frozen=True)
class Repository:
    """A commit of the repository `OWNER/NAME` on GitHub."""

    name: str
    commit: str

    def page_url(self, path: str) -> str:
        """Returns the address at which GitHub displays a file or folder."""
        return f"https://github.com/{self.name}/blob/{self.commit}/{path}"

    def file_url(self, path: str) -> str:
        """Returns the address of a file's contents."""
        return f"https://raw.githubusercontent.com/{self.name}/{self.commit}/{path}"


def find_repository(root: Path) -> Repository | None:
    """Returns the origin of the checkout `root`, if that is on GitHub."""

    def ask_git(*arguments: str) -> str:
        # `--git-dir` prevents git from using another project's repository in a parent folder.
        command = ["git", "--git-dir=.git", *arguments]
        return subprocess.run(command, cwd=root, capture_output=True, text=True, check=True).stdout.strip()

    try:
        remote = REMOTE.fullmatch(ask_git("config", "remote.origin.url"))
        return Repository(remote["name"], ask_git("rev-parse", "HEAD")) if remote else None
    except (OSError, subprocess.CalledProcessError):
        return None


def render(readme: str, repository: Repository | None) -> str:
    """Points the relative links and images at the repository or, if there is none, replaces them by their texts."""

    def rewrite(found: re.Match[str]) -> str:
        text, target = found["text"], found["target"]
        if target is None:
            return found[0]
        if repository is None:
            return text
        if found["image"]:
            return f"![{text}]({repository.file_url(target)})"
        path = f"README.md{target}" if target.startswith("#") else target
        return f"[{text}]({repository.page_url(path)})"

    return CODE_OR_LINK.sub(rewrite, readme)


def add_urls(metadata: bytes, repository: Repository) -> bytes:
    """Adds the project URLs to a file `METADATA` that lacks them. maturin would take only constant ones."""
    headers, _, description = metadata.partition(b"\n\n")
    if b"\nProject-URL:" in headers:
        return metadata
    home = f"https://github.com/{repository.name}"
    urls = {"Source": home, "Issues": f"{home}/issues"}
    urls |= {label: repository.page_url(path) for label, path in PROJECT_PAGES.items()}
    added = "".join(f"\nProject-URL: {label}, {url}" for label, url in urls.items())
    return headers + added.encode() + b"\n\n" + description


def add_urls_to_wheel(wheel: Path, repository: Repository) -> None:
    """Packs a wheel again if its metadata lack the project URLs."""
    partial = wheel.with_suffix(".partial")
    with zipfile.ZipFile(wheel) as source:
        [name] = [name for name in source.namelist() if name.endswith(".dist-info/METADATA")]
        metadata = add_urls(source.read(name), repository)
        if metadata == source.read(name):
            return
        digest = base64.urlsafe_b64encode(hashlib.sha256(metadata).digest()).rstrip(b"=").decode()
        record = name.removesuffix("METADATA") + "RECORD"
        rows = [row for row in source.read(record).decode().splitlines() if not row.startswith(f"{name},")]
        rows.append(f"{name},sha256={digest},{len(metadata)}\n")
        changed = {name: metadata, record: "\n".join(rows).encode()}
        with zipfile.ZipFile(partial, "w") as copy:
            for entry in source.infolist():
                copy.writestr(entry, changed.get(entry.filename) or source.read(entry))
    partial.replace(wheel)
