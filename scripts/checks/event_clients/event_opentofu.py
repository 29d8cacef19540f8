"""OpenTofu applies and destroys an `aws_s3_bucket_notification`."""

import shutil
from pathlib import Path

from event_scene import Scene

import installers
import launcher


def run(scene: Scene) -> None:
    program, directory = installers.opentofu(), scene.directory / "tofu"
    directory.mkdir()
    shutil.copy(Path(__file__).with_name("main.tf"), directory)
    env = scene.environment() | {"TF_INPUT": "false", "CHECKPOINT_DISABLE": "true"}

    def tofu(*arguments: str) -> str:
        return launcher.run(program, *arguments, "-no-color", cwd=directory, env=env)

    scene.s3.create_bucket(Bucket="tofu")
    tofu("init", f"-plugin-dir={program.parents[1] / 'plugins'}")
    tofu("apply", "-auto-approve")
    scene.expect.contains("the plan after apply", tofu("plan"), "No changes.")
    for key in ("out/a.jpg", "in/a.jpg"):
        scene.s3.put_object(Bucket="tofu", Key=key, Body=b"a")
    [record] = scene.next_message("a matching key")["Records"]
    scene.expect.equal("the matching key", record["s3"]["object"]["key"], "in/a.jpg")
    tofu("destroy", "-auto-approve")
    rules = scene.s3.get_bucket_notification_configuration(Bucket="tofu")
    scene.expect.equal("rules after destroy", rules.get("QueueConfigurations", []), [])
