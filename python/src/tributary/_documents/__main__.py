"""The entry point for the programs, whose only argument is a JSON object with the fields of ``folder.Request``."""

from __future__ import annotations

import json
import re
import signal
import sys
from importlib import metadata

#: Exit codes, which the programs know too. With the first, the standard output is the error message.
FAILED, NO_LIBRARY = 4, 3


def main() -> int:
    """Checks the libraries, converts the folder, and returns the exit code."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    fields = json.loads(sys.argv[1])
    try:
        minimums = dict(library.split(">=") for library in fields.pop("libraries"))
        versions = {name: metadata.version(name) for name in minimums}
        if any(_numbers(versions[name]) < _numbers(minimum) for name, minimum in minimums.items()):
            return NO_LIBRARY
        from .folder import Request, convert_folder
        from .output import FolderError
    except ImportError:
        return NO_LIBRARY
    try:
        print(convert_folder(Request(versions=versions, **fields)))
    except ImportError:
        return NO_LIBRARY
    except FolderError as error:
        print(error)
        return FAILED
    except OSError as error:
        print(f"{error.filename or fields['out']}: {error.strerror}. Correct this, and convert the folder again")
        return FAILED
    return 0


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


if __name__ == "__main__":
    sys.exit(main())
