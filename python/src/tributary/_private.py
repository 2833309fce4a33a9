"""Creates the files that hold a user's rows, so that only their owner can read them."""

from pathlib import Path


def private_folder(folder: Path) -> None:
    """Creates a folder and its missing parents for their owner only."""
    for each in [*reversed(folder.parents), folder]:
        if not each.is_dir():
            each.mkdir(mode=0o700, exist_ok=True)


def private_file(path: Path) -> Path:
    """Creates an empty file for its owner only, with its folder, and returns its path. Writing to it keeps that mode."""
    private_folder(path.parent)
    path.touch(mode=0o600)
    path.chmod(0o600)
    return path
