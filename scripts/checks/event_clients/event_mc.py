"""`mc event`, `mc watch` and `mc mirror --watch`. The writes go through another server than mc's."""

import json
from typing import Any

from event_scene import AWKWARD_NAME, MINIO_ARN, Scene

from launcher import wait_until
from process import ScriptError


def rules(scene: Scene) -> None:
    mc, expect = scene.mc, scene.expect
    mc.run("mb", "dulse/rules")
    mc.run("event", "add", "dulse/rules", MINIO_ARN, "--prefix=in/", "--suffix=.jpg")
    rule = json.loads(mc.run("--json", "event", "ls", "dulse/rules"))
    expect.equal("the listed rule", (rule["arn"], rule["prefix"], rule["suffix"]), (MINIO_ARN, "in/", ".jpg"))
    for key in ("out/a.jpg", "in/a.png", "in/a.jpg"):
        scene.s3.put_object(Bucket="rules", Key=key, Body=b"a")
    expect.equal("the matching key", scene.next_message("a matching key")["Key"], "rules/in/a.jpg")
    with expect.raises("an unknown target", ScriptError, "target"):
        mc.run("event", "add", "dulse/rules", "arn:minio:sqs::unknown:webhook")
    mc.run("event", "rm", "dulse/rules", "--force")
    expect.equal("rules after their removal", mc.run("event", "ls", "dulse/rules"), "")


def watch(scene: Scene) -> None:
    expected = [("s3:ObjectCreated:Put", f"in/{AWKWARD_NAME}", 5), ("s3:ObjectRemoved:Delete", f"in/{AWKWARD_NAME}", 0)]
    for alias, s3 in (("dulse", scene.s3), ("minio", scene.minio)):
        scene.expect.equal(f"mc watch at {alias}", watched(scene, alias, s3), expected)


def watched(scene: Scene, alias: str, s3: Any) -> list[tuple[str, str, int]]:
    output = scene.directory / f"watch-{alias}"

    def is_listening() -> bool:
        s3.put_object(Bucket="watched", Key="in/probe", Body=b"")
        return "in/probe" in output.read_text()

    s3.create_bucket(Bucket="watched")
    with scene.mc.running(output, "--json", "watch", "--prefix=in/", f"{alias}/watched"):
        wait_until("mc watch listens", is_listening)
        for key in ("out/other", f"in/{AWKWARD_NAME}"):
            s3.put_object(Bucket="watched", Key=key, Body=b"hello")
        s3.delete_object(Bucket="watched", Key=f"in/{AWKWARD_NAME}")
        wait_until("mc watch prints the deletion", lambda: "ObjectRemoved" in output.read_text())
    events = [json.loads(line)["events"] for line in output.read_text().splitlines() if "in/probe" not in line]
    return [(event["type"], event["path"].partition("/watched/")[2], event["size"]) for event in events]


def mirror(scene: Scene) -> None:
    """To a directory and to a bucket at once."""
    s3, folder, source = scene.s3, scene.directory / "mirror", dict[str, bytes]()
    logs = [scene.directory / f"mirror-{number}.log" for number in (1, 2)]

    def put(key: str, content: bytes) -> None:
        s3.put_object(Bucket="source", Key=key, Body=content)
        source[key] = content

    def is_mirrored() -> bool:
        files = {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
        if files != source or scene.keys("copy") != set(source):
            raise ScriptError("".join(log.read_text()[-1000:] for log in logs))
        return all(s3.get_object(Bucket="copy", Key=key)["Body"].read() == source[key] for key in source)

    folder.mkdir()
    scene.mc.run("mb", "dulse/source", "dulse/copy")
    put("earlier", b"from before the start")
    command = ("--json", "mirror", "--watch", "--remove", "--overwrite", "dulse/source")
    with scene.mc.running(logs[0], *command, str(folder)), scene.mc.running(logs[1], *command, "dulse/copy"):
        wait_until("existing objects are mirrored", is_mirrored)
        for number in range(50):
            put(f"new/{number} {AWKWARD_NAME}", bytes([number]) * 1000 * number)
        wait_until("new objects are mirrored", is_mirrored)
        put("earlier", b"overwritten")
        s3.delete_object(Bucket="source", Key=source.popitem()[0])
        wait_until("an overwrite and a deletion are mirrored", is_mirrored)
    # After an error, mc lists the bucket again, which would hide missing events.
    for log in logs:
        scene.expect.equal(
            "errors of mc mirror", [line for line in log.read_text().splitlines() if '"error"' in line], []
        )
