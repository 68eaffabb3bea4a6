"""Steady writes and reads through the Service. No request is retried, so every failure is seen."""

import http.client
import itertools
import json
import random
import threading
import time
from urllib.parse import urlsplit

from release import TLS, authorization, fetch, sql, wait_for

TABLE = "raw.traffic"
SHARDS, ROWS_PER_WRITE = 6, 12
SPEC = {
    "name": TABLE,
    "key": [{"shard": "int64"}, {"batch": "int64"}, {"n": "int64"}],
    "columns": {"text": "string"},
    "split_at": [[shard] for shard in range(1, SHARDS)],
}


class Traffic:
    """Runs while its `with` block does. At the end, every acknowledged write must be readable."""

    def __init__(self, url):
        self.url, self.acknowledged, self.failures, self.lost, self.requests = url, [], [], [], 0
        self.batches, self.stopping = itertools.count(time.time_ns() // 1000), threading.Event()
        clients = [(self.write, True, 0.1), (self.write, False, 0.1), (self.read, True, 0.1), (self.query, False, 2)]
        self.threads = [threading.Thread(target=self.client, args=client) for client in clients]

    def __enter__(self):
        fetch(f"{self.url}/v1/tables", SPEC)
        for thread in self.threads:
            thread.start()
        self.wait_for_progress()
        return self

    def __exit__(self, error, *_):
        try:
            if not error:
                self.wait_for_progress()
        finally:
            self.stopping.set()
            for thread in self.threads:
                thread.join()
        print(f"{self.requests} requests, {len(self.acknowledged)} acknowledged writes, {len(self.failures)} failures")
        if not error:
            rows = wait_for("a full scan", lambda: sql(self.url, f"select batch, count(*) as n from {TABLE} group by 1"))
            complete = {int(row["batch"]) for row in rows if int(row["n"]) == ROWS_PER_WRITE}
            assert not set(self.acknowledged) - complete, "acknowledged writes are missing"
            assert not self.lost, "a read did not see an acknowledged write"

    def wait_for_progress(self):
        count = len(self.acknowledged)
        wait_for("writes to succeed", lambda: len(self.acknowledged) >= count + 10)

    def client(self, step, keep_alive, pause):
        url = urlsplit(self.url)
        if url.scheme == "https":
            connection = http.client.HTTPSConnection(url.netloc, timeout=45, context=TLS)
        else:
            connection = http.client.HTTPConnection(url.netloc, timeout=45)

        def request(method, path, body=None):
            connection.request(method, path, body, authorization(self.url))
            response = connection.getresponse()
            text = response.read().decode()
            if response.status != 200:
                raise OSError(f"{response.status} {text[:300]}")
            return json.loads(text)

        while not self.stopping.wait(pause):
            self.requests += 1
            try:
                step(request)
            except (OSError, http.client.HTTPException) as error:
                self.failures.append(f"{time.strftime('%X')} {step.__name__}: {error!r}")
                connection.close()
            if not keep_alive:
                connection.close()

    def write(self, request):
        batch = next(self.batches)
        rows = ({"shard": n % SHARDS, "batch": batch, "n": n, "text": "x" * 100} for n in range(ROWS_PER_WRITE))
        request("POST", f"/v1/tables/{TABLE}/ingest", "\n".join(map(json.dumps, rows)))
        self.acknowledged.append(batch)

    def read(self, request):
        if self.acknowledged:
            batch, shard = random.choice(self.acknowledged), random.randrange(SHARDS)
            if len(request("GET", f"/v1/tables/{TABLE}/rows?shard={shard}&batch={batch}")["rows"]) != ROWS_PER_WRITE // SHARDS:
                self.lost.append(batch)

    def query(self, request):
        request("POST", "/v1/sql", json.dumps({"query": f"select shard, count(*) from {TABLE} group by 1"}))
