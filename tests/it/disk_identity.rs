//! A disk is recognized wherever it is mounted, and missed when it is not.
