"""The README's commands as shell scripts, for an installed dulse."""

from commands import ROOT

from readme_blocks import readme_block


def block(containing: str) -> str:
    return readme_block(ROOT, containing).replace("cargo run --", "dulse")


def client_script(host: str = "127.0.0.1", s3_env: str = "dulse s3 env") -> str:
    """The curl and aws lines, for a directory with README.md. The script also follows a redirect, and cleans up."""
    return "\n".join(
        [
            "set -euo pipefail",
            block("/submit").replace("127.0.0.1", host),
            f'curl -fsSL "http://{host}:9333/${{url#*/}}" | cmp - README.md',
            # `eval` hides a failure, after which aws would use its default endpoint.
            'aws() { : "${AWS_ENDPOINT_URL:?}" "${AWS_ACCESS_KEY_ID:?}"; command aws "$@"; }',
            block("aws s3 mb").replace("dulse s3 env", s3_env),
            "aws s3 cp s3://photos/README.md - | cmp - README.md",
            "aws s3 rb --force s3://photos",
        ]
    )
