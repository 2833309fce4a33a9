"""Runs a scenario with FedAvg's server step written in Python. Needs NumPy and the package `tributary`.

    python server_step.py SCENARIO OUT
"""

from __future__ import annotations

import sys
from typing import Any

import tributary


class AddUpdate:
    """The step that Tributary otherwise takes itself, so that only the cost of the call differs."""

    def server_step(self, model: dict[str, Any], update: dict[str, Any]) -> dict[str, Any]:
        """Returns the model plus the mean update."""
        return {name: model[name] + update[name] for name in model}


if __name__ == "__main__":
    tributary.sweep(sys.argv[1], sys.argv[2], seeds=1, strategy=AddUpdate(), progress=False, device="cpu")
