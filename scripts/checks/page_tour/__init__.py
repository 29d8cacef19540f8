"""The flow `tour` of `scripts/check pages`."""
