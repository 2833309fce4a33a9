"""Creates the files that hold a user's rows, so that only their owner can read them."""

from pathlib import Path


def private_file(path: Path) -> Path:
    """Creates an empty file for its owner only, with its folder, and returns its path. Writing to it keeps that mode."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    path.touch(mode=0o600)
    path.chmod(0o600)
    return path
