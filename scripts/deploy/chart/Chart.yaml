apiVersion: v2
name: dulse
description: An object store with an S3 API
type: application
# Both are the version in Cargo.toml.
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.25.0-0"
