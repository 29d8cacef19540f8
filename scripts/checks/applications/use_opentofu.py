"""OpenTofu with the AWS provider applies, changes and destroys main.tf, with its state and lock in a bucket."""

import json
import os
import shutil
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from application_cluster import WEBSITE_PORT
from job import Job

import launcher
from aws_clients import Credentials, create_user
from expectations import outcome
from process import ScriptError
from servers import request

SITE, ARCHIVE, LOCK = "tofu-site", "tofu-archive", "main.tfstate.tflock"
NO_CHANGES = "No changes."


class Tofu:
    def __init__(self, job: Job) -> None:
        self.program = job.program
        shutil.copy(Path(__file__).with_name("main.tf"), job.directory)
        # With a mirror and no `direct` block, it never asks a registry.
        mirror = job.program.parents[1] / "plugins"
        settings = job.directory / "tofurc"
        settings.write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{mirror}" }}\n}}\n')
        self.environment = {
            "TF_CLI_CONFIG_FILE": str(settings),
            "TF_INPUT": "false",
            "CHECKPOINT_DISABLE": "true",
            "TF_VAR_endpoint": job.endpoints[0],
        }
        endpoints = ", ".join(f'{service} = "{job.endpoints[1]}"' for service in ("s3", "iam", "sts"))
        (job.directory / "backend.hcl").write_text(f'bucket = "{job.bucket}"\nendpoints = {{ {endpoints} }}\n')

    def __call__(self, command: str, *arguments: str) -> str:
        return launcher.run(self.program, command, "-no-color", *arguments, env=os.environ | self.environment)


def run(job: Job) -> None:
    tofu = Tofu(job)
    tofu("init", "-backend-config=backend.hcl")
    tofu("apply", "-auto-approve")
    verify_buckets(job)
    verify_user(job, Credentials(*read_state(job)["outputs"]["key"]["value"]))
    job.expect.contains("the plan after apply", tofu("plan"), NO_CHANGES)
    job.expect.equal("the state bucket", job.keys(), ["main.tfstate"])

    job.put(LOCK, json.dumps({"ID": "held-by-a-colleague", "Operation": "OperationTypeApply"}).encode())
    with job.expect.raises("a plan while the state is locked", ScriptError, "held-by-a-colleague"):
        tofu("plan")
    tofu("force-unlock", "-force", "held-by-a-colleague")

    # One apply changes an object and repairs settings that were deleted behind its back.
    job.s3.delete_bucket_cors(Bucket=SITE)
    job.s3.delete_bucket_policy(Bucket=SITE)
    job.iam.delete_user_policy(UserName="tofu-app", PolicyName="site")
    applied = tofu("apply", "-auto-approve", "-var=greeting=changed")
    job.expect.contains("the second apply", applied, "3 added, 1 changed, 0 destroyed")
    job.expect.equal("the changed page", read_anonymously(job), (200, b"changed"))

    # `force_destroy` must remove what OpenTofu did not create: a locked version, a delete marker and a key.
    job.s3.put_object(Bucket=ARCHIVE, Key="record", Body=b"locked")
    job.s3.delete_object(Bucket=ARCHIVE, Key="record")
    job.iam.create_access_key(UserName="tofu-forced")
    create_user(job.iam, "bystander")
    tofu("destroy", "-auto-approve")
    buckets = {bucket["Name"] for bucket in job.s3.list_buckets()["Buckets"]}
    users = {user["UserName"] for user in job.iam.list_users()["Users"]}
    job.expect.equal("buckets after destroy", buckets & {SITE, ARCHIVE, job.bucket}, {job.bucket})
    job.expect.equal("users after destroy", users & {"tofu-app", "tofu-forced", "bystander"}, {"bystander"})
    job.expect.equal("resources in the state", read_state(job)["resources"], [])


def verify_buckets(job: Job) -> None:
    s3, equal = job.s3, job.expect.equal
    equal("tags", s3.get_bucket_tagging(Bucket=SITE)["TagSet"], [{"Key": "team", "Value": "web"}])
    equal("versioning", s3.get_bucket_versioning(Bucket=SITE)["Status"], "Enabled")
    equal("CORS", s3.get_bucket_cors(Bucket=SITE)["CORSRules"][0]["AllowedOrigins"], ["https://app.example"])
    rules = s3.get_bucket_lifecycle_configuration(Bucket=SITE)["Rules"]
    equal("lifecycle", [rule.get("Expiration") for rule in rules], [{"Days": 30}, None])
    block = s3.get_public_access_block(Bucket=SITE)["PublicAccessBlockConfiguration"]
    equal(
        "public access block", {name for name, is_on in block.items() if is_on}, {"BlockPublicAcls", "IgnorePublicAcls"}
    )
    lock = s3.get_object_lock_configuration(Bucket=ARCHIVE)["ObjectLockConfiguration"]
    equal("object lock", lock["Rule"], {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}})
    page = s3.head_object(Bucket=SITE, Key="public/index.html")
    found = (page["ContentType"], page["Metadata"], page.get("ServerSideEncryption"))
    equal("the page's headers", found, ("text/html", {"author": "tofu"}, "AES256"))
    equal("the public page", read_anonymously(job), (200, b"hello"))
    website = f"{urlsplit(job.endpoints[2]).hostname}:{WEBSITE_PORT}"
    for bucket, path, expected in (
        (SITE, "/public/", (200, None)),
        (SITE, "/old/a", (301, "/public/a")),
        (SITE, "/private", (302, "https://login.example/denied.html")),
        (ARCHIVE, "/a", (301, "http://www.example/a")),
    ):
        status, headers, _ = request(website, "GET", path, headers={"Host": bucket})
        equal(f"the website's {path}", (status, headers["Location"]), expected)


def verify_user(job: Job, key: Credentials) -> None:
    job.wait_for_access(key, SITE)
    put = job.client("s3", job.endpoints[2], key).put_object
    job.expect.succeeds("the new user's upload", put, Bucket=SITE, Key="uploads/a", Body=b"a")
    job.expect.equal("its upload elsewhere", outcome(put, Bucket=SITE, Key="public/a", Body=b"a"), "AccessDenied")


def read_state(job: Job) -> Any:
    return json.loads(job.read("main.tfstate"))


def read_anonymously(job: Job) -> tuple[int, bytes]:
    status, _, body = request(job.endpoints[2].removeprefix("http://"), "GET", f"/{SITE}/public/index.html")
    return status, body
