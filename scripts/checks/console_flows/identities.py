"""Groups, roles and managed policies."""

import json
from typing import Any
from urllib.parse import quote, unquote

from launcher import run
from s3_client import S3

from .gateway import Gateway, allow, policy_of, texts
from .names import HTML, iam_name
from .page import Page
from .permissions import DENIED
from .users import add_policy

ACCOUNT_ARN = "arn:aws:iam::000000000000"
BUILT_IN = "AmazonS3ReadOnlyAccess"


def trust_of(principal: str) -> dict[str, Any]:
    statement = {"Effect": "Allow", "Principal": {"AWS": f"{ACCOUNT_ARN}:{principal}"}, "Action": "sts:AssumeRole"}
    return policy_of(statement)


def create(page: Page, kind: str) -> str:
    name = iam_name()
    page.go(view=f"{kind}s")
    page.fill(f"#create-{kind}", name=name)
    page.press(f"#create-{kind}", f"Create {kind}")
    return name


def link(page: Page, card: str, label: str, name: str, error: str = "") -> None:
    page.fill(card, name=name)
    page.press(card, label, error=error)


def powerless_user(gateway: Gateway) -> tuple[str, S3, str]:
    """With its client, and the path of an object that it cannot read yet."""
    path = f"{gateway.create_bucket()}/object"
    gateway.put(path)
    return *gateway.create_user(allow("s3:GetObject", "arn:aws:s3:::elsewhere/*")), path


def managed_policies(page: Page, gateway: Gateway) -> None:
    user, client, path = powerless_user(gateway)
    page.press("#tabs", "Policies")
    page.press("#policies", "View", BUILT_IN)
    script = "const { json, save } = document.querySelector('.editor').elements; return [json.readOnly, save.hidden]"
    shown = page.browser.run(script)
    gateway.expect("a built-in policy is read-only", shown, [True, True])
    policy = add_policy(page, preset="read-only", bucket=path.split("/")[0])
    page.picture("policies")
    page.go(view=f"users={quote(user, safe='')}")
    link(page, "#attached", "Attach policy", "missing", error="missing")
    link(page, "#attached", "Attach policy", policy)
    gateway.expect_status("an attached policy", client, "GET", path, 200)

    page.press("#attached", policy, policy)
    page.require_text("#view", f"Attached to user {user}")
    page.picture("policy")
    page.press("#policies", "Delete", policy, error="attached")
    writing = policy_of(allow("s3:PutObject", f"arn:aws:s3:::{path}"))
    page.fill("#policies", json=json.dumps(writing))
    page.press("#policies", "Save policy")
    gateway.expect_status("an edited policy", client, "PUT", path, 200)
    page.press("#policies", "Edit", policy)
    other = json.dumps(policy_of(allow("s3:*", f"arn:aws:s3:::{path}")))
    arn = f"{ACCOUNT_ARN}:policy/{policy}"
    gateway.iam("CreatePolicyVersion", PolicyArn=arn, PolicyDocument=other, SetAsDefault="true")
    page.press("#policies", "Save policy", error="has changed since it was loaded")

    page.press("#view", user)
    page.press("#attached", "Detach", policy, asks=True)
    gateway.expect_status("a detached policy", client, "PUT", path, 403)
    page.press("#tabs", "Policies")
    page.press("#policies", "Delete", policy, asks=True)
    gateway.expect("the deleted policy", policy in texts(gateway.iam("ListPolicies"), "PolicyName"), False)


def groups(page: Page, gateway: Gateway) -> None:
    user, client, path = powerless_user(gateway)
    group = create(page, "group")
    link(page, "#members", "Add user", HTML, error="does not exist")
    link(page, "#members", "Add user", user)
    link(page, "#attached", "Attach policy", BUILT_IN)
    gateway.expect_status("the group's managed policy", client, "GET", path, 200)
    add_policy(page, preset="read-write", bucket=path.split("/")[0])
    gateway.expect_status("the group's inline policy", client, "PUT", path, 200)
    page.picture("group")
    page.press("#members", "Remove", user, asks=True)
    gateway.expect_status("a former member", client, "GET", path, 403)

    page.go(view=f"users={quote(user, safe='')}")
    link(page, "#groups", "Add to group", group)
    gateway.expect("the members", texts(gateway.iam("GetGroup", GroupName=group), "UserName"), [user])
    link(page, "#attached", "Attach policy", BUILT_IN)
    page.picture("member")
    page.press("#tabs", "Users")
    page.press("#view", "Delete", user, asks=True)
    gateway.expect("the deleted member", user in texts(gateway.iam("ListUsers"), "UserName"), False)

    other, _, _ = powerless_user(gateway)
    gateway.iam("AddUserToGroup", GroupName=group, UserName=other)
    gateway.admin("s3", "group", "disable", group)
    page.press("#tabs", "Groups")
    page.require_text("#rows", "Disabled")
    page.picture("groups")
    page.press("#view", "Delete", group, error="has members")
    gateway.iam("RemoveUserFromGroup", GroupName=group, UserName=other)
    page.press("#view", "Delete", group, asks=True)
    gateway.expect("the deleted group", group in texts(gateway.iam("ListGroups"), "GroupName"), False)
    gateway.expect("its member", other in texts(gateway.iam("ListUsers"), "UserName"), True)


def roles(page: Page, gateway: Gateway) -> None:
    user, client, path = powerless_user(gateway)
    role = create(page, "role")
    assume = f"Action=AssumeRole&RoleArn={quote(f'{ACCOUNT_ARN}:role/{role}', safe='')}"
    gateway.expect("a user that the default does not trust", client.call("POST", "", query=assume)[0], 403)
    page.fill("#trust", json=json.dumps(policy_of(allow("sts:AssumeRole", "*"))))
    page.press("#trust", "Save trust policy", error="Resource")
    page.fill("#trust", json=json.dumps(trust_of(f"user/{user}")))
    page.press("#trust", "Save trust policy")
    stored = texts(gateway.iam("GetRole", RoleName=role), "AssumeRolePolicyDocument")[0]
    gateway.expect("the trust policy", json.loads(unquote(stored)), trust_of(f"user/{user}"))
    link(page, "#attached", "Attach policy", BUILT_IN)
    add_policy(page, preset="administrator")
    gateway.iam("UpdateRoleDescription", RoleName=role, Description=HTML)
    page.reload()
    page.require_text(".notice", HTML)
    page.picture("role")

    issued = Gateway(client, gateway.admin).iam("AssumeRole", RoleArn=f"{ACCOUNT_ARN}:role/{role}")
    page.sign_in(*(texts(issued, name)[0] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")))
    page.go(f"{path.split('/')[0]}/")
    page.upload({"by-the-role": b"role"})
    gateway.expect("the role's upload", gateway.read(path.replace("/object", "/by-the-role")), b"role")

    page.sign_in(gateway.s3.access_key, gateway.s3.secret_key)
    page.press("#tabs", "Roles")
    page.press("#view", "Trust policy of the new role")
    page.picture("roles")
    page.press("#view", "Delete", role, asks=True)
    gateway.expect("the deleted role", role in texts(gateway.iam("ListRoles"), "RoleName"), False)


def refused_deletion(page: Page, gateway: Gateway) -> None:
    """An operator who may detach a role's Deny, but not delete the role, must not leave its sessions the Allow."""
    user, client, path = powerless_user(gateway)
    role, deny = iam_name(), {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "*"}
    gateway.iam("CreateRole", RoleName=role, AssumeRolePolicyDocument=json.dumps(trust_of(f"user/{user}")))
    everything = json.dumps(policy_of(allow("s3:*", "*")))
    gateway.iam("PutRolePolicy", RoleName=role, PolicyName="all", PolicyDocument=everything)
    gateway.iam("CreatePolicy", PolicyName=role, PolicyDocument=json.dumps(policy_of(deny)))
    gateway.iam("AttachRolePolicy", RoleName=role, PolicyArn=f"{ACCOUNT_ARN}:policy/{role}")
    issued = Gateway(client, gateway.admin).iam("AssumeRole", RoleArn=f"{ACCOUNT_ARN}:role/{role}")

    _, operator = gateway.create_user(allow(["iam:List*", "iam:DetachRolePolicy"], "*"))
    page.sign_in(operator.access_key, operator.secret_key)
    page.go(view="roles")
    page.press("#view", "Delete", role, error=DENIED)
    page.sign_in(*(texts(issued, name)[0] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")))
    status = page.browser.run("return fetch(link('GET', arguments[0]), { method: 'GET' }).then(it => it.status)", path)
    gateway.expect("the session's read", status, 403)


def own_deletion(page: Page, gateway: Gateway) -> None:
    user, client = gateway.create_user(allow("*", "*"))
    page.sign_in(client.access_key, client.secret_key)
    page.go(view="users")
    page.press("#view", "Delete", user, asks=True)
    gateway.expect("a user that deleted itself", user in texts(gateway.iam("ListUsers"), "UserName"), False)


def deleted_while_edited(page: Page, gateway: Gateway) -> None:
    user, _, _ = powerless_user(gateway)
    page.go(view=f"users={quote(user, safe='')}")
    page.press("#policies", "Edit", "initial")
    gateway.iam("DeleteUserPolicy", UserName=user, PolicyName="initial")
    page.press("#policies", "Save policy", error="was deleted since it was loaded")
    gateway.expect("the revoked policy", texts(gateway.iam("ListUserPolicies", UserName=user), "member"), [])


def minio_policy(page: Page, gateway: Gateway) -> None:
    document, s3 = json.dumps(policy_of(allow("s3:ListBucket", "arn:aws:s3:::photos/*"))), gateway.s3
    # Unlike the gateway's client, curl signs the body, which the admin API requires.
    signing = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{s3.access_key}:{s3.secret_key}")
    trust = ("--cacert", gateway.admin.settings["DULSE_TLS_CA_FILE"]) if page.tls else ()
    url = f"{page.protocol}://{s3.address}/minio/admin/v3/add-canned-policy?name=of-minio"
    run("curl", "--silent", "--fail-with-body", *signing, *trust, "--request", "PUT", "--data-binary", document, url)
    page.go(view="policies=of-minio")
    page.press("#policies", "Save policy")
    gateway.expect("the mark of an edited policy", page.texts("#policies .badge"), ["MinIO"])


def read_only(page: Page, gateway: Gateway) -> None:
    """A key that can read everything sees every control, and each is refused."""
    user, reader = gateway.create_user(allow(["iam:Get*", "iam:List*"], "*"))
    name = iam_name()
    gateway.iam("CreateGroup", GroupName=name)
    gateway.iam("AddUserToGroup", GroupName=name, UserName=user)
    gateway.iam("CreateRole", RoleName=name, AssumeRolePolicyDocument=json.dumps(trust_of("root")))
    gateway.iam("CreatePolicy", PolicyName=name, PolicyDocument=json.dumps(policy_of(allow("s3:ListBucket", "*"))))
    gateway.iam("AttachRolePolicy", RoleName=name, PolicyArn=f"{ACCOUNT_ARN}:policy/{name}")
    page.sign_in(reader.access_key, reader.secret_key)
    for view in ("groups", "roles", "policies"):
        page.go(view=view)
        page.press("#view", "Delete", name, error=DENIED)
    page.press("#policies", "Edit", name)
    page.press("#policies", "Save policy", error=DENIED)
    page.go(view=f"groups={quote(name, safe='')}")
    page.press("#members", "Remove", user, error=DENIED)
    link(page, "#attached", "Attach policy", BUILT_IN, error=DENIED)
    page.go(view=f"roles={quote(name, safe='')}")
    page.press("#trust", "Save trust policy", error=DENIED)
    page.press("#attached", "Detach", name, error=DENIED)
