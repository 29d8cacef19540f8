"""One seed's bucket, identities and rules on MinIO. What MinIO refuses is left out."""

import base64
import hashlib
import json
import random
from collections import Counter
from dataclasses import dataclass, field
from urllib.parse import quote, urlencode

from aws_clients import policy_document
from minio_client import Mc
from process import ScriptError
from s3_client import S3

HOOK = "arn:minio:sqs::HOOK:webhook"
FOLDERS = ["public", "public/hidden", "private"]
ACTIONS = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:GetObjectTagging"]
# Each gets a number in place of `#`.
NAMES = [
    *("plain#", "ci:deploy#", "Data Science #", "a/b#", "é😀#", "a=b#", "a,b#", "a*#", "q?#", "role/r#", "DULSETMP#"),
    *("<&>\"'#", "back\\slash#", "100%25+#", "${aws:username}#", "#" + "n" * 180, "tab\t#", "me@example.com#"),
]
BUCKETS = ["seed-#", "seed-#", "seed.#.example", "#00", "xn--seed-#", "#" + "b" * 55]
# These are also names of dulse's own directories or routes.
RESERVED_BUCKETS = ["master", "trash", "metrics", "healthz", "readyz", "console"]
EVENTS = [
    *("s3:ObjectCreated:*", "s3:ObjectCreated:Put", "s3:ObjectRemoved:*", "s3:ObjectRemoved:Delete"),
    *("s3:ObjectAccessed:*", "s3:Replication:*", "s3:ObjectTransition:*", "s3:Scanner:ManyVersions"),
]
# Every store has these, so an import must keep them.
PLAIN_ACTIONS = [
    "<Expiration><Days>30</Days></Expiration>",
    "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>",
    "<NoncurrentVersionExpiration><NoncurrentDays>5</NoncurrentDays></NoncurrentVersionExpiration>",
]
OTHER_ACTIONS = [
    "<Expiration><Days>9</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>",
    "<DelMarkerExpiration><Days>3</Days></DelMarkerExpiration>",
    *(
        f"<NoncurrentVersionExpiration><NewerNoncurrentVersions>{count}</NewerNoncurrentVersions>"
        "</NoncurrentVersionExpiration>"
        for count in (2, 10, 200)
    ),
]


@dataclass
class Key:
    access_key: str
    # The kinds and names of all that its permissions come from.
    sources: list[tuple[str, str]] = field(default_factory=list)

    @property
    def secret_key(self) -> str:
        return hashlib.sha256(self.access_key.encode()).hexdigest()[:32]


class Setup:
    def __init__(self, seed: int, s3: S3, mc: Mc) -> None:
        self.seed, self.s3, self.mc = seed, s3, mc
        self.draw = random.Random(f"takeover {seed}")
        is_reserved = seed % 25 < len(RESERVED_BUCKETS)
        self.bucket = RESERVED_BUCKETS[seed % 25] if is_reserved else self.draw.choice(BUCKETS).replace("#", str(seed))
        self.keys: list[Key] = []
        self.accepted: Counter[str] = Counter()
        # The requests that a set-up script would send again.
        self._repeatable: list[tuple[str, str, bytes]] = []
        self._names = 0

    def play(self) -> None:
        if self.s3.call("PUT", self.bucket)[0] != 200:
            raise ScriptError(f"MinIO refuses the bucket {self.bucket}")
        for folder in FOLDERS:
            slash = self.draw.choice(["", "/"])
            self._put(f"object{' with a slash' * len(slash)}", f"{self.bucket}/{slash}{folder}/seed", "", folder)
        self._bucket_policy()
        self._lifecycle()
        self._events()
        self._identities()

    def repeat(self) -> None:
        for path, query, body in self._repeatable:
            if (status := self._send(path, query, body)) >= 300:
                raise ScriptError(f"MinIO answers a repeated PUT /{path}?{query} with {status}")

    def _send(self, path: str, query: str, body: bytes) -> int:
        md5 = {"Content-MD5": base64.b64encode(hashlib.md5(body).digest()).decode()}
        return int(self.s3.call("PUT", path, body, md5, query, sha256=hashlib.sha256(body).hexdigest())[0])

    def _put(self, what: str, path: str, query: str, body: str = "") -> bool:
        is_accepted = self._send(path, query, body.encode()) < 300
        self.accepted[what] += is_accepted
        if is_accepted:
            self._repeatable.append((path, query, body.encode()))
        return is_accepted

    def _admin(self, operation: str, body: str = "", **parameters: str) -> bool:
        return self._put(operation, f"minio/admin/v3/{operation}", urlencode(parameters, quote_via=quote), body)

    def _name(self) -> str:
        self._names += 1
        return self.draw.choice(NAMES).replace("#", f"{self.seed}x{self._names}")

    def _statements(self, **more: object) -> list[dict[str, object]]:
        def statement(effect: str, folder: str) -> dict[str, object]:
            actions = self.draw.sample(ACTIONS, self.draw.randint(1, len(ACTIONS)))
            return {"Effect": effect, "Action": actions, "Resource": [f"arn:aws:s3:::{self.bucket}/{folder}*"], **more}

        statements = [statement("Allow", self.draw.choice(["", "", "public/"]))]
        if self.draw.random() < 0.6:
            statements.append(statement("Deny", f"{self.draw.choice(FOLDERS)}/"))
        if self.draw.random() < 0.5:
            bucket = [f"arn:aws:s3:::{self.bucket}"]
            statements.append({"Effect": "Allow", "Action": ["s3:ListBucket"], "Resource": bucket, **more})
        if self.draw.random() < 0.15:
            # dulse has no such variable.
            statements.append(statement(self.draw.choice(["Allow", "Allow", "Deny"]), "${ldap:username}/"))
        return statements

    def _bucket_policy(self) -> None:
        statements = self._statements(Principal={"AWS": ["*"]})
        if self.draw.random() < 0.03:
            statements[0]["Condition"] = {"IpAddress": {"aws:SourceIp": ["127.0.0.0/8"]}}
        has_deny = any(it["Effect"] == "Deny" for it in statements)
        self._put(f"bucket policy{' with a Deny' * has_deny}", self.bucket, "policy", policy_document(statements))

    def _lifecycle(self) -> None:
        rules = ""
        for number in range(self.draw.randint(1, 4)):
            drawn = self.draw.sample(PLAIN_ACTIONS + OTHER_ACTIONS, self.draw.randint(1, 2))
            actions = "".join({action.split(">")[0]: action for action in drawn}.values())
            prefix = self.draw.choice(["old/", "old/er/", "tmp/"])
            rules += f"<Rule><ID>r{number}</ID><Status>Enabled</Status><Filter><Prefix>{prefix}</Prefix></Filter>"
            rules += f"{actions}</Rule>"
        self._put("lifecycle", self.bucket, "lifecycle", f"<LifecycleConfiguration>{rules}</LifecycleConfiguration>")

    def _events(self) -> None:
        rules = ""
        for _ in range(self.draw.randint(1, 3)):
            filters = {
                "prefix": self.draw.choice(["", "public/", "private/*", "p*c/"]),
                "suffix": self.draw.choice(["", "", ".jpg", "*.txt"]),
            }
            parts = [f"<FilterRule><Name>{name}</Name><Value>{it}</Value></FilterRule>" for name, it in filters.items()]
            events = "".join(f"<Event>{event}</Event>" for event in self.draw.sample(EVENTS, self.draw.randint(1, 3)))
            rules += f"<QueueConfiguration><Queue>{HOOK}</Queue>{events}<Filter><S3Key>{''.join(parts)}</S3Key>"
            rules += "</Filter></QueueConfiguration>"
        self._put(
            "events", self.bucket, "notification", f"<NotificationConfiguration>{rules}</NotificationConfiguration>"
        )

    def _identities(self) -> None:
        user = Key(self._name())
        if not self._run_mc("user", "user", "add", "minio", user.access_key, user.secret_key):
            return
        self.keys.append(user)
        user.sources = [("user", user.access_key), *self._attach(user.access_key, is_group=False)]
        group = self._name()
        members = json.dumps({"group": group, "members": [user.access_key], "isRemove": False})
        if self.draw.random() < 0.6 and self._admin("update-group-members", members):
            user.sources += [("group", group), *self._attach(group, is_group=True)]
        if self.draw.random() < 0.3:
            account = Key(self.draw.choice(["s:#", "s #", "s/#", "s#"]).replace("#", f"{self.seed}x"))
            account.sources = [("service account", account.access_key), *user.sources]
            (self.mc.directory / "policy.json").write_text(policy_document(self._statements()))
            flags = [f"--access-key={account.access_key}", f"--secret-key={account.secret_key}", "--policy=policy.json"]
            if self._run_mc("service account", "user", "svcacct", "add", "minio", user.access_key, *flags):
                self.keys.append(account)

    def _attach(self, holder: str, is_group: bool) -> list[tuple[str, str]]:
        count = self.draw.choices([1, 2, 21], [10, 5, 1])[0]
        names = [name for name in (self._name() for _ in range(count)) if "," not in name]
        names = [it for it in names if self._admin("add-canned-policy", policy_document(self._statements()), name=it)]
        parameters = {"policyName": ",".join(names), "userOrGroup": holder, "isGroup": str(is_group).lower()}
        self._admin("set-user-or-group-policy", **parameters)
        return [("policy", name) for name in names]

    def _run_mc(self, what: str, *arguments: str) -> bool:
        """The admin API encrypts these requests."""
        try:
            self.mc.run("admin", *arguments)
        except ScriptError:
            return False
        self.accepted[what] += 1
        return True
