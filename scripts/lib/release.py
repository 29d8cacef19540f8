"""The commit of the last release, which checks compare the current code with."""

RELEASE = "d99a105"
