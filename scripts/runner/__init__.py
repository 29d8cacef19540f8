"""The modules of scripts/check."""
