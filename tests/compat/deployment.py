"""A `stele up` to ask, and the answers that are compared. Shared by the scripts of this folder."""

import hashlib
import json
import os
import subprocess
import sys
import tarfile
import tempfile
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.processes import Process
from harness.rest import wait_for
from harness.server import environment

HERE = os.path.dirname(os.path.abspath(__file__))
STELE = os.environ.get("STELE") or sys.exit("STELE is not set: name the binary in it")
STELE = os.path.abspath(STELE) if os.sep in STELE else STELE
ENV = environment() | {"STELE_USER": "ann", "NO_COLOR": "1"}
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Wrong(Exception):
    pass


def stele(*arguments, codes=(0,), env=None, cwd=None, timeout=60):
    done = subprocess.run([STELE, *arguments], env={**ENV, **(env or {})}, cwd=cwd, stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=timeout, check=False)
    if done.returncode not in codes:
        raise Wrong(f"`stele {' '.join(arguments)}` ends with {done.returncode}: {(done.stdout + done.stderr).strip()[-600:]}")
    return done.stdout


class Up(Process):
    """`stele up` on a folder. `kill` also ends the processes that it has started."""

    def __init__(self, folder, *options, token=None):
        self.logs = tempfile.TemporaryDirectory()
        super().__init__([STELE, "up", "--dir", folder, *options], Path(self.logs.name, "up.log"), start_new_session=True)
        self.url, self.token = f"http://{self.address}", token
        wait_for("/readyz", lambda: self.rest.text("GET", "/readyz") is not None)

    def end(self):
        """An orderly shutdown, which flushes."""
        if code := self.stop():
            raise Wrong(f"`stele up` ends with {code}")

    def cli(self, *arguments, **more):
        return stele(*arguments, env={"STELE_URL": self.url} | ({"STELE_TOKEN": self.token} if self.token else {}), **more)

    def text(self, method, path, body=None, accept="application/json"):
        data = None if body is None else (body if isinstance(body, str) else json.dumps(body)).encode()
        kind = "application/x-ndjson" if isinstance(body, str) else "application/json"
        headers = {"Accept": accept, "Content-Type": kind, "stele-user": "ann"} | ({"Authorization": f"Bearer {self.token}"} if self.token else {})
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        try:
            with HTTP.open(request, timeout=20) as answer:
                text = answer.read().decode()
        except urllib.error.HTTPError as refused:
            raise Wrong(f"{method} {path}: {refused.code} {refused.read().decode()[:400]}") from None
        if answer.status == 207:
            raise Wrong(f"{method} {path}: {text[:400]}")
        return text

    def call(self, method, path, body=None):
        return json.loads(self.text(method, path, body) or "null")

    def ingest(self, table, rows):
        self.call("POST", f"/v1/tables/{table}/ingest", "".join(json.dumps(row) + "\n" for row in rows))

    def sql(self, query):
        """Rows as objects, in an order of their own."""
        lines = self.text("POST", "/v1/sql", {"sql": query}, "application/x-ndjson").split("\n")
        return sorted((json.loads(line) for line in lines if line), key=canonical)

    def rows(self, table, **parameters):
        """Rows by key, in the order of their keys."""
        lines = self.text("GET", f"/v1/tables/{table}/rows?{urllib.parse.urlencode(parameters)}", accept="application/x-ndjson")
        return [json.loads(line) for line in lines.split("\n") if line]


def run(up: Up, *statements: str) -> None:
    for statement in statements:
        up.call("POST", "/v1/sql", {"query": statement, "write": True})


def is_refused(up: Up, statement: str) -> bool:
    try:
        run(up, statement)
    except Wrong:
        return True
    return False


def pack(packed: str, folder: str | Path, names: list[str], expected: Any) -> None:
    """Writes a fixture: these entries of `folder`, and the answers that they must give."""
    Path(folder, "expected.json").write_text(json.dumps(expected))
    with tarfile.open(packed, "w:gz") as tar:
        for name in [*names, "expected.json"]:
            tar.add(Path(folder, name), name, filter=lambda member: member.replace(uid=0, gid=0, uname="", gname="", deep=False))


def unpack(packed: str, folder: str) -> Any:
    """Returns the expected answers."""
    with tarfile.open(packed) as tar:
        tar.extractall(folder, filter="data")
    return json.loads(Path(folder, "expected.json").read_text())


def check_folder_and_backup(packed: str, holds: Callable[[Up, Any, str], Iterable[tuple[str, bool]]]) -> bool:
    """Opens a fixture's `data`, and a cluster that is restored from its `backup`. Returns whether a check has failed."""
    results = {}
    with tempfile.TemporaryDirectory() as folder:
        kept = unpack(packed, folder)
        restored = [f"--data-dir={folder}/restored/master", f"--store={folder}/restored/bucket"]
        stele("master", "restore", f"--from=file://{folder}/backup", *restored, timeout=120)
        for name, directory in (("data", "data"), ("backup", "restored")):
            with Up(os.path.join(folder, directory)) as up:
                results |= {f"{name}: {what}": right for what, right in holds(up, kept, name)}
    wrong = [what for what, right in results.items() if not right]
    print(f"{os.path.basename(packed)}: {len(wrong)} of {len(results)} wrong {wrong or ''}")
    return bool(wrong)


def canonical(value):
    return json.dumps(value, sort_keys=True, ensure_ascii=False)


def digest(rows):
    return hashlib.sha256(canonical(rows).encode()).hexdigest()


# What each derived table means, said over the raw tables alone.
USER_DAYS = """select user_id, at::date as day, max(country) as country, count(*) as events, coalesce(sum(cents), 0) as cents,
    min(at) as first_at, max(at) as last_at from raw.events group by 1, 2"""
BIG_BUYERS = "select user_id, count(*) as purchases, sum(cents) as cents from raw.events where kind = 'purchase' and cents >= {} group by 1"
MEANINGS = {
    "app.user_days": USER_DAYS,
    "app.purchases": "select user_id, at, event_id, cents, attrs->>'item' as item from raw.events where kind = 'purchase'",
    "app.users": f"""select user_id, max(day) as day, last_value(country order by day) as country,
        first_value(country order by day) as first_country, last_value(country order by day) as some_country,
        min(first_at) as first_at, max(last_at) as last_at, sum(events) as events, count(*) as days from ({USER_DAYS}) group by 1""",
    "app.country_days": f"""select coalesce(c.name, 'unknown') as country, d.day, count(*) as users, sum(d.cents) as cents
        from ({USER_DAYS}) d left join seeds.countries c on c.code = d.country group by 1, 2""",
    "app.big_buyers": BIG_BUYERS.format(2000),
    "app__dev.big_buyers": BIG_BUYERS.format(500),
    "app.kinds": "select kind, date_trunc('hour', at) as at from raw.events where kind = 'error'",
    "app.actions": "select action, actor, entry from raw.audit where action <> 'look'",
    "app.totals": "select at::date as day, count(*) as events, count(distinct user_id) as users from raw.events group by 1",
}
