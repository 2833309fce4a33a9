"""``python -m tributary`` runs the command ``tributary``, also where the environment's scripts are not on the ``PATH``."""

from __future__ import annotations

import os
import signal
import sys

from ._program import find


def main() -> None:
    """Replaces this process with the Rust executable, which then owns the terminal, the signals and the exit code."""
    try:
        program = find()
        # Python ignores this signal, and an ignored signal would stay ignored in the program.
        signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
        os.execv(program, [str(program), "tributary", *sys.argv[1:]])
    except OSError as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
