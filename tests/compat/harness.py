"""A `stele up` to ask, and the answers that are compared. Shared by `make`, `check` and `surface`."""

import hashlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request

HERE = os.path.dirname(os.path.abspath(__file__))
STELE = os.environ.get("STELE") or sys.exit("STELE is not set: name the binary in it")
STELE = os.path.abspath(STELE) if os.sep in STELE else STELE
LISTEN = os.environ.get("STELE_LISTEN", "127.0.0.1:0")
ENV = {name: value for name, value in os.environ.items() if not name.startswith("STELE_")}
ENV.update(STELE_USER="ann", NO_COLOR="1", NO_PROXY="127.0.0.1", no_proxy="127.0.0.1")
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Wrong(Exception):
    pass


def stele(*arguments, codes=(0,), env=None, cwd=None):
    done = subprocess.run([STELE, *arguments], env={**ENV, **(env or {})}, cwd=cwd, stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=30, check=False)
    if done.returncode not in codes:
        raise Wrong(f"`stele {' '.join(arguments)}` ends with {done.returncode}: {(done.stdout + done.stderr).strip()[-600:]}")
    return done.stdout


class Up:
    """`stele up` on a folder."""

    def __init__(self, folder):
        self.log = tempfile.TemporaryFile("w+")  # noqa: SIM115 - lives as long as the server
        self.process = subprocess.Popen([STELE, "up", "--dir", folder, "--listen", LISTEN], env=ENV, stdin=subprocess.DEVNULL,
                                        stdout=subprocess.PIPE, stderr=self.log, text=True, start_new_session=True)
        try:
            self.wait_until_ready()
        except BaseException:
            self.kill()
            raise

    def wait_until_ready(self):
        late = threading.Timer(20, self.kill)
        late.start()
        line = next((line for line in self.process.stdout if line.startswith("listening on ")), None)
        late.cancel()
        if line is None:
            self.log.seek(0)
            raise Wrong(f"`stele up` does not start: {self.log.read().strip()[-600:]}")
        self.url = "http://" + line.split()[2].removeprefix("http://")
        for _ in range(150):
            try:
                return self.text("GET", "/readyz")
            except Wrong as wrong:
                last = wrong
                time.sleep(0.1)
        raise last

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def kill(self):
        """kill -9, of it and of the processes that it has started."""
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def end(self):
        """An end in order, which flushes."""
        self.process.terminate()
        if self.process.wait(35) != 0:
            raise Wrong(f"`stele up` ends with {self.process.returncode}")

    def cli(self, *arguments, **more):
        return stele(*arguments, env={"STELE_URL": self.url}, **more)

    def text(self, method, path, body=None, accept="application/json"):
        data = None if body is None else (body if isinstance(body, str) else json.dumps(body)).encode()
        kind = "application/x-ndjson" if isinstance(body, str) else "application/json"
        request = urllib.request.Request(self.url + path, data, {"Accept": accept, "Content-Type": kind, "stele-user": "ann"}, method=method)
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
