"""The commit of the last release, which checks compare the current code with."""

RELEASE = "3f9cc79b"
