//! Masters join from `--peers` without an operator.
