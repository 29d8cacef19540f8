"""What the command lines of all checks share."""

import argparse
import subprocess
import sys
from collections.abc import Callable

from process import ScriptError


def run_check(main: Callable[[], int | None], *expected: type[Exception]) -> None:
    """Exits with the result of `main`. Expected errors get no traceback."""
    errors: tuple[type[Exception], ...] = (ScriptError, OSError, subprocess.SubprocessError, *expected)
    try:
        sys.exit(main())
    except errors as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted")


def positive(kind: Callable[[str], float]) -> Callable[[str], float]:
    """For the `type` of an argument."""

    def number(text: str) -> float:
        if not (value := kind(text)) > 0:
            raise argparse.ArgumentTypeError("must be positive")
        return value

    return number
