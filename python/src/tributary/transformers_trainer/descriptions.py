"""Keeps the descriptions of base models in the user's cache, because making one has to import PyTorch.

Drafting, planning and running a job each ask for the description. A trainer never trusts it, and derives its own.
"""

from __future__ import annotations

import contextlib
import hashlib
import importlib.metadata
import json
import os
import sys
from pathlib import Path
from typing import Any

from .protocol import Refusal


def describe(config_text: str, has_labels: bool) -> Any:
    """The section ``model.resolved.architecture`` of a job whose base has this ``config.json``."""
    path = _cache_file(config_text, has_labels)
    if path:
        # A file that is still being written is not valid JSON.
        with contextlib.suppress(OSError, ValueError):
            return json.loads(path.read_bytes())
    # Libraries may print, and standard output is for the result alone.
    with contextlib.redirect_stdout(sys.stderr):
        from . import architecture

        config = architecture.read_config(config_text)
        try:
            described = architecture.describe(config, architecture.choose_task(config, has_labels))
        except (AttributeError, NotImplementedError) as error:
            reason = architecture.one_line(error)
            raise Refusal(f"{config.model_type} models are not supported ({reason}): choose another base model") from error
    if path:
        with contextlib.suppress(OSError):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(json.dumps(described), encoding="utf-8")
    return described


def _cache_file(config_text: str, has_labels: bool) -> Path | None:
    """The file that is named after everything on which the description depends; ``None`` if there can be no cache."""
    try:
        cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
        code = Path(__file__).with_name("architecture.py").read_text(encoding="utf-8")
        version = importlib.metadata.version("transformers")
    except (OSError, RuntimeError, importlib.metadata.PackageNotFoundError):
        return None
    key = hashlib.sha256(json.dumps([config_text, has_labels, code, version]).encode())
    return cache / "tributary" / "architectures" / f"{key.hexdigest()}.json"
