"""The error of every script, and the constants for ending and measuring processes."""

import os

STOP_LIMIT_S = 60
TICKS_PER_S = os.sysconf("SC_CLK_TCK")


class ScriptError(Exception):
    """What went wrong, in a sentence for whoever runs the script."""
