"""The `mc admin` commands. The alias `root` has the root key, and any other is that of the user of its name."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import date, timedelta
from random import Random

from mc_policies import BUILT_IN, BYSTANDER, POLICIES, S3_POLICIES
from mc_rules import Rule

EXPIRY = date.today() + timedelta(days=30)


@dataclass(frozen=True)
class Step:
    """By default it must succeed on both servers, with the same output."""

    command: str
    # It must fail on both, and print this.
    error: str | None = None
    # Without twins, it must succeed on MinIO and be refused by dulse.
    rule: Rule | None = None
    # Afterwards, dulse must decide for each of these keys as MinIO does for its twin, and not for the key itself.
    twins: Mapping[str, str] = field(default_factory=dict)
    # It describes the server, or MinIO's release lacks it. dulse's output must contain this.
    prints: str | None = None


def add_user(name: str, generation: int = 0) -> Step:
    return Step(f"user add root {name} {name}-secret-{generation}")


def key_flags(name: str) -> str:
    return f"--access-key {name} --secret-key {name}-secret"


def setup() -> Iterator[Step]:
    yield from (Step(f"policy create root {name} {name}.json") for name in POLICIES)
    yield add_user(BYSTANDER)
    yield Step(f"group add root {BYSTANDER} {BYSTANDER}")
    yield Step(f"policy attach root logs --user {BYSTANDER}")


def tour() -> Iterator[Step]:
    """Every subcommand, and the usual mistakes."""
    for steps in (users_and_groups(), policies(), keys()):
        yield from steps
    for command in ("info root", "info root --json"):
        yield Step(command, prints="dulse")
    for command in ("user ls root", "user info root alice", "group ls root", "group info root editors"):
        yield from (Step(command), Step(f"{command} --json"))


def users_and_groups() -> Iterator[Step]:
    yield from map(add_user, ("alice", "bob", "admin"))
    yield Step("user add root carol short", error="")
    yield Step("policy attach root consoleAdmin --user admin --json")
    yield Step("user add admin carol carol-secret --json")
    yield Step("user add alice mallory mallory-secret --json", error="AccessDenied")
    yield Step("user rm admin admin", error="")
    yield Step("user info root nobody --json", error="XMinioAdminNoSuchUser")
    yield Step("group add admin editors alice bob carol")
    yield Step("group add root editors nobody --json", error="XMinioAdminNoSuchUser")
    yield Step("group rm root editors --json", error="XMinioAdminGroupNotEmpty")
    yield Step("group info root nothing --json", error="XMinioAdminNoSuchGroup")
    yield Step("policy attach admin photos --group editors")
    yield from map(Step, ("group disable root editors", "group enable root editors --json"))
    yield from map(Step, ("user disable root bob --json", "user enable root bob", "user rm root carol"))
    yield from map(Step, ("group add root brief bob --json", "group rm root brief bob", "group rm root brief --json"))
    yield add_user("bob", 1)


def policies() -> Iterator[Step]:
    yield Step("policy create root invalid invalid.json", error="s3:GetObjects")
    yield Step("policy attach root home no-deletes --user alice")
    yield Step("policy attach root home --user alice --json")
    yield Step("policy attach root nothing --user alice --json", error="XMinioAdminNoSuchPolicy")
    yield Step("policy detach root nothing --user alice", rule=Rule.UNKNOWN_POLICY)
    yield Step("policy rm root home --json", error="XMinioIAMPolicyInUse")
    yield Step("policy rm root readwrite", error="")
    yield from map(Step, ("user policy root alice", "policy info root home", "policy info root photos --json"))
    yield from map(Step, ("policy ls root", "policy ls root --json", "policy entities root"))
    yield Step("policy entities root --user alice --user nobody --group editors --policy home --json")
    yield Step("policy detach root no-deletes --user alice")
    yield from map(Step, ("policy create root brief logs.json --json", "policy rm root brief", "policy rm root brief"))


def keys() -> Iterator[Step]:
    yield Step(f"accesskey create root alice {key_flags('whole')} --name backup --description nightly")
    yield Step(f"user svcacct add root alice {key_flags('narrow')} --policy public.json --expiry {EXPIRY} --json")
    yield Step(f"user svcacct add admin bob {key_flags('twin')} --policy public.json")
    yield Step(f"accesskey create root {key_flags('of-root')} --policy logs.json --json")
    yield Step(f"accesskey create root bob {key_flags('whole')}", error="")
    yield Step(f"accesskey create root nobody {key_flags('orphan')} --json", error="XMinioAdminNoSuchUser")
    yield Step("user add alice alice alice-secret-0", rule=Rule.SELF_SERVICE)
    yield Step("accesskey ls alice --self", rule=Rule.SELF_SERVICE)
    yield Step("accesskey ls root --temp-only", rule=Rule.SESSION_LISTING)
    yield Step("user svcacct info root whole --policy", rule=Rule.KEY_DESCRIPTION)
    yield Step("user svcacct info root alice", error="")
    yield from map(Step, ("user svcacct info root whole", "user svcacct info root narrow --json"))
    yield from map(Step, ("user svcacct info root narrow --policy", "user svcacct ls root alice --json"))
    yield Step("accesskey info root whole", prints="Expiration: NONE")
    yield Step("accesskey info root narrow --json", prints='"parentUser":"alice"')
    yield from map(Step, ("accesskey ls root", "accesskey ls root bob admin nobody --svcacc-only --json"))
    yield from map(Step, ("accesskey disable root whole", "accesskey enable root whole --json"))
    yield Step("user svcacct disable root narrow --json")
    yield Step("user svcacct enable root narrow", rule=Rule.KEY_STATUS, twins={"narrow": "twin"})
    yield Step("user svcacct edit root narrow --policy home.json --name web")
    yield Step("accesskey edit root whole --secret-key whole-secret-1 --json")
    yield from map(Step, ("user svcacct rm root twin", "user disable root alice", "user enable root alice"))


class Generator:
    """It remembers only what it needs to choose commands that MinIO accepts."""

    def __init__(self, random: Random) -> None:
        self.random, self.serial = random, 0
        self.enabled: list[str] = []
        self.disabled: list[str] = []
        self.members: dict[str, list[str]] = {}
        # The user of each key.
        self.keys: dict[str, str] = {}
        self.attached: dict[str, list[str]] = {}

    def step(self) -> Step:
        changes = {
            self.new_user: 2,
            self.attach: 6,
            self.detach: 2,
            self.join: 3,
            self.leave: 1,
            self.new_key: 3,
            self.change_key: 2,
            self.change_user: 2,
        }
        while True:
            [change] = self.random.choices(list(changes), list(changes.values()))
            if command := (change if len(self.enabled) > 1 else self.new_user)():
                return Step(command + self.random.choice(("", " --json")))

    def name(self, kind: str) -> str:
        self.serial += 1
        return f"{kind}-{self.serial}"

    def new_user(self) -> str:
        self.enabled.append(self.name("user"))
        return add_user(self.enabled[-1]).command

    def holders(self) -> list[str]:
        """MinIO does not find a disabled user."""
        return [f"--user {name}" for name in self.enabled] + [f"--group {name}" for name in self.members]

    def attach(self) -> str:
        holder = self.random.choice(self.holders())
        attached = self.attached.setdefault(holder, [])
        others = [name for name in (*POLICIES, *BUILT_IN) if name not in attached]
        if len(others) < 2:
            return ""
        chosen = self.random.sample(others, self.random.randint(1, 2))
        attached += chosen
        return f"policy attach root {' '.join(chosen)} {holder}"

    def detach(self) -> str:
        if not (holders := [holder for holder in self.holders() if self.attached.get(holder)]):
            return ""
        holder = self.random.choice(holders)
        return f"policy detach root {self.take(self.attached[holder])} {holder}"

    def join(self) -> str:
        group, user = f"team-{self.random.randrange(3)}", self.random.choice(self.enabled)
        if user in self.members.setdefault(group, []):
            return ""
        self.members[group].append(user)
        return f"group add root {group} {user}"

    def leave(self) -> str:
        if not (groups := [group for group, members in self.members.items() if members]):
            return ""
        group = self.random.choice(groups)
        return f"group rm root {group} {self.take(self.members[group])}"

    def new_key(self) -> str:
        key = self.name("key")
        self.keys[key] = self.random.choice(self.enabled)
        command = self.random.choice(("accesskey create", "user svcacct add"))
        return f"{command} root {self.keys[key]} {key_flags(key)}{self.random.choice(('', self.policy_flag()))}"

    def change_key(self) -> str:
        """Each key changes once, because MinIO then removes its policy."""
        if not (keys := [key for key, user in self.keys.items() if user in self.enabled]):
            return ""
        key, command = self.random.choice(keys), self.random.choice(("accesskey", "user svcacct"))
        del self.keys[key]
        edit = f"edit root {key} --secret-key {key}-secret-1{self.policy_flag()}"
        return f"{command} {self.random.choice((f'rm root {key}', f'disable root {key}', edit))}"

    def change_user(self) -> str:
        if self.disabled and self.random.random() < 0.5:
            self.enabled.append(self.take(self.disabled))
            return f"user enable root {self.enabled[-1]}"
        user = self.take(self.enabled)
        if self.random.random() < 0.7:
            self.disabled.append(user)
            return f"user disable root {user}"
        self.attached.pop(f"--user {user}", None)
        self.members = {group: [name for name in names if name != user] for group, names in self.members.items()}
        return f"user rm root {user}"

    def policy_flag(self) -> str:
        return f" --policy {self.random.choice(list(S3_POLICIES))}.json"

    def take(self, names: list[str]) -> str:
        return names.pop(self.random.randrange(len(names)))


def one_key_for_each_rewritten_policy() -> Iterator[Step]:
    """Whatever the seed, these meet every request."""
    for policy in ("versions", "not-versions", "not-logs"):
        yield Step(f"accesskey create root admin {key_flags(f'with-{policy}')} --policy {policy}.json")
    yield add_user("deputy")
    yield Step("policy attach root helpdesk delegate writeonly --user deputy")


def ending() -> Iterator[Step]:
    """The servers differ afterwards, in ways that the import must preserve."""
    yield Step("accesskey rm root whole --json")
    yield Step("policy attach root logs --user bob")
    yield Step("group add root suspended bob")
    yield Step("group rm root editors bob")
    yield Step("policy attach root photos --group suspended")
    yield Step("group disable root suspended", rule=Rule.UNION_OF_POLICIES, twins={"bob": BYSTANDER})
    yield Step("policy create root writeonly public.json", rule=Rule.BUILT_IN_POLICY)
