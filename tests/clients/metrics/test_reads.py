"""Seeded reads of a metrics table equal those of an ordinary table with the same rows."""

import json
import random
import re
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from urllib.parse import urlencode

import pytest
from harness.rest import RestError
from support import LONG
from support.metrics import STALE, Metrics

START = 1_706_742_000_000
TIMES = [START + step * 600_000 for step in range(14)]
NAMES = ["cpu", "cpu_total", "disk"]
HOSTS = ["a", "ab", "A.b", 'quo"te', "ü", "50%", "two\nlines", *(f"web{n}" for n in range(110))]
ORDINARY = {
    "key": [{"name": "string"}, {"labels": "json"}, {"time": "timestamp"}],
    "columns": {"value": "float64"},
    "time_column": "time",
    "undeclared": "none",
}
LABEL_FILTERS = [
    "labels->>'host' = 'web7'",
    "'quo\"te' = labels->>'host'",
    "labels->>'zone' <> 'eu'",
    "labels->>'zone' = ''",
    "labels->>'__name__' = 'cpu'",
    "labels->>'host' in ('a', 'A.b')",
    "labels->>'host' in ('a', 'ü', '50%', 'web99', 'a|ab', '')",
    "labels->>'zone' not in ('eu', 'w', 'x', 'y', 'z')",
    "labels->>'host' like 'web1_'",
    "labels->>'host' like 'two%'",
    "labels->>'host' like '%\\%'",
    "labels->>'host' not like 'web%'",
    "labels->>'host' ilike 'a%'",
    "labels->>'host' ~ 'b[0-3]+$'",
    "labels->>'host' ~ '^\\w$'",
    "labels->>'host' ~ 'b1|quo'",
    "labels->>'host' ~* '^(Ü|AB)$'",
    "labels->>'zone' !~ 'e.'",
    "labels->>'zone' is null",
    "labels->>'zone' is not null",
    "labels->>'zone' is distinct from 'eu'",
    "(labels->>'zone' = 'us' or labels->>'zone' is null)",
    """labels @> '{"zone": "eu", "host": "ab"}'""",
    "name like 'cpu%'",
]
QUERIES = [
    "select * from {table} where {where} order by name, labels::text, time",
    "select value, time, labels from {table} where {where} order by name desc, labels::text desc, time desc limit 7",
    "select count(*) from (select 1 from {table} where {where} limit 50) as few",
    "select count(*), count(value), min(time), max(time) from {table} where {where}",
    "select name, date_trunc('hour', time), count(value), max(time) from {table} where {where} group by 1, 2 order by 1, 2",
    "select value, count(*) from {table} where {where} group by 1 order by 1",
    "select labels->>'zone', sum(value), count(distinct labels) from {table} where {where} group by 1 order by 1",
    "select sum(value) from {table} where name = 'disk' and time in (select max(time) from {table} where {where} group by name)",
]
MATCHERS = [
    ("__name__", "=", "cpu"),
    ("__name__", "=~", "cpu|disk"),
    ("__name__", "=~", "cpu.*"),
    ("__name__", "!=", "cpu"),
    ("host", "=", "web7"),
    ("host", "=~", "web1.*|ü"),
    ("host", "!~", "web.+"),
    ("zone", "=", ""),
    ("zone", "=", "eu"),
    ("zone", "!=", "us"),
]


def timestamp(millis):
    return datetime.fromtimestamp(millis / 1000, UTC).isoformat()


def labels_of(host):
    zone = [None, "eu", "us"][HOSTS.index(host) % 3]
    return {"host": host} | ({"zone": zone} if zone else {})


def canonical(document):
    """An ordinary table keeps a JSON key as it is written."""
    return json.dumps(document, separators=(",", ":"), ensure_ascii=False)


def labels_text(host):
    return canonical(labels_of(host))


def row_key(name, host, time):
    return {"name": name, "labels": labels_of(host), "time": timestamp(time)}


def matches(labels, matcher):
    name, op, value = matcher
    found = re.fullmatch(value, labels.get(name, ""), re.DOTALL) if "~" in op else labels.get(name, "") == value
    return bool(found) != op.startswith("!")


def split_last_tablet(server, table, key):
    server.cli("admin", "split", str(server.rest.tablets(table)[-1]["id"]), "--at", json.dumps(key))


class Twins:
    """A metrics table, an ordinary table and a dictionary, which get the same writes."""

    def __init__(self, server, dataset, seed):
        self.rest, self.random, self.model = server.rest, random.Random(seed), {}
        self.tables = self.table, self.ordinary = (f"{dataset}.samples", f"{dataset}.ordinary")
        self.metrics = Metrics.create(server, self.table)
        server.rest.post("/v1/tables", {"name": self.ordinary} | ORDINARY)

    def post(self, path, body):
        return json.loads(self.rest.text("POST", path, canonical(body)))

    def key(self):
        return (self.random.choice(NAMES), self.random.choice(self.random.choice([HOSTS, HOSTS[:7]])), self.random.choice(TIMES))

    def write(self, count=700):
        samples = {self.key(): self.random.choice([None, *range(-5, 9), 0.25]) for _ in range(count)}
        self.metrics.write(
            ({"__name__": name} | labels_of(host), [(time, STALE if value is None else value)])
            for (name, host, time), value in samples.items()
        )
        rows = [{"set": row_key(*key) | {"value": value}} for key, value in samples.items()]
        self.post(f"/v1/tables/{self.ordinary}/rows?mode=replace", {"rows": rows})
        self.model |= samples

    def delete(self):
        keys, (name, host, start) = (self.random.sample(sorted(self.model), 40), self.key())
        rest_of_series = urlencode({"name": name, "labels": labels_text(host), "from": timestamp(start)})
        for table in self.tables:
            self.post(f"/v1/tables/{table}/rows", {"rows": [{"key": row_key(*key), "delete": "row"} for key in keys]})
            self.rest.call("DELETE", f"/v1/tables/{table}/rows?{rest_of_series}")
        for key in keys + [(name, host, time) for time in TIMES if time >= start]:
            self.model.pop(key, None)

    def same_sql(self, query, where):
        found, expected = (self.rest.sql(query.format(table=table, where=where)) for table in self.tables)
        assert found == expected, (query, where)

    def check_sql(self):
        for query in QUERIES:
            at = timestamp(self.random.choice(TIMES))
            others = ["name = 'cpu'", "name in ('cpu', 'disk')", "name > 'cpu'", "value > 2", "value is null", "true"]
            others += [f"time {op} '{at}'" for op in ("<", ">=", "=", "<>")]
            filters = self.random.sample(others, self.random.randint(1, 2)) + self.random.sample(LABEL_FILTERS, self.random.randint(0, 1))
            self.same_sql(query, " and ".join(filters))

    def pages(self, table, parameters):
        page = self.rest.get(f"/v1/tables/{table}/rows?{urlencode(parameters)}")
        yield from page["rows"]
        if page["next_page_token"]:
            yield from self.pages(table, parameters | {"page_token": page["next_page_token"]})

    def point(self, table, name, host, time):
        try:
            return self.rest.get(f"/v1/tables/{table}/row?{urlencode(row_key(name, host, time) | {'labels': labels_text(host)})}")
        except RestError as error:
            return re.search(r"returned (\d+)", str(error))[1]

    def check_rows(self):
        for order in ("asc", "desc"):
            (name, host, _), (start, end) = (self.key(), map(timestamp, sorted(self.random.sample(TIMES, 2))))
            for parameters in [
                {"limit": 500},
                {"prefix": "cpu", "columns": "value"},
                {"name": name, "from": start, "to": end, "limit": 99},
                {"name": name, "labels": labels_text(host), "from": start, "limit": 3},
            ]:
                found, expected = (list(self.pages(table, parameters | {"order": order})) for table in self.tables)
                assert found == expected, (parameters, order)
        keys = [self.key() for _ in range(20)]
        assert [self.point(self.table, *key) for key in keys] == [self.point(self.ordinary, *key) for key in keys]
        reads = ({"reads": [{"table": table, "keys": [row_key(*key) for key in keys]}]} for table in self.tables)
        found, expected = (self.post("/v1/rows:batchGet", read)["tables"][0]["rows"] for read in reads)
        assert found == expected

    def check_selects(self):
        for _ in range(4):
            matchers, (start, end) = ([("__name__", "=~", ".+"), *self.random.sample(MATCHERS, 2)], sorted(self.random.choices(TIMES, k=2)))
            expected = defaultdict(list)
            for (name, host, time), value in sorted(self.model.items()):
                if start <= time <= end and all(matches({"__name__": name} | labels_of(host), matcher) for matcher in matchers):
                    expected[name, host].append((time, float("nan" if value is None else value)))
            found = sorted(((labels["__name__"], labels["host"]), samples) for labels, samples in self.metrics.read(matchers, start, end))
            assert repr(found) == repr(sorted(expected.items())), matchers
            selector = "{" + ",".join(f'{name}{op}"{value}"' for name, op, value in matchers) + "}"
            scope = {"match[]": selector, "start": start / 1000, "end": end / 1000}
            assert sorted((labels["__name__"], labels["host"]) for labels in self.metrics.get("series", **scope)) == sorted(expected)
            assert self.metrics.get("label/__name__/values", **scope) == sorted({name for name, _ in expected})
            assert self.metrics.get("label/host/values", **scope) == sorted({host for _, host in expected})
            assert self.metrics.get("labels", **scope) == sorted({name for _, host in expected for name in ["__name__", *labels_of(host)]})

    def check(self):
        self.check_sql()
        self.check_rows()
        self.check_selects()


@pytest.mark.parametrize("seed", range(4 if LONG else 1))
@pytest.mark.parametrize("deployment", ["stele", pytest.param("cluster", marks=pytest.mark.long)])
def test_reads_equal_an_ordinary_table_through_flush_split_and_compaction(request, deployment, seed):
    server = request.getfixturevalue(deployment)
    twins = Twins(server, f"reads{seed}", seed)
    for step in ["none", "flush", "split", "compact"]:
        twins.write()
        twins.delete()
        if step == "split":
            split_last_tablet(server, twins.table, list(row_key("cpu_total", "ab", TIMES[5]).values()))
            twins.write(200)
            twins.delete()
        elif step != "none":
            server.cli("admin", step, twins.table)
        twins.check()
    assert twins.metrics.get("label/__name__/values") == NAMES
    sampled = f"select sampled_rows from system.statistics where table_name = '{twins.table}' and column_name = 'name'"
    assert 0 < server.rest.sql(sampled)[0][0] <= len(twins.model)


def test_label_filters_are_pushed_down(stele):
    twins = Twins(stele, "reads_pushdown", 1)
    twins.write()
    stele.cli("admin", "flush", twins.table)
    twins.write()
    for where in LABEL_FILTERS:
        twins.same_sql("select count(*), sum(value) from {table} where {where}", where)
        plan = str(stele.rest.sql(f"explain select value from {twins.table} where {where}"))
        assert "FilterExec" not in plan, where
        assert re.search("TabletScanExec.*(labels->>|name ~)", plan), plan


def test_pages_show_one_snapshot(stele):
    twins = Twins(stele, "reads_snapshot", 2)
    twins.write()
    expected, pages = (list(twins.pages(twins.ordinary, {})), twins.pages(twins.table, {"limit": 100}))
    first = next(pages)
    twins.write()
    twins.delete()
    stele.cli("admin", "flush", twins.table)
    assert [first, *pages] == expected


def test_a_derived_table_follows_the_changes(stele):
    twins = Twins(stele, "reads_changes", 3)
    twins.write()
    sql = "select name, labels->>'host' as host, count(*) as samples, sum(value) as total from {} group by 1, 2"
    stele.apply({"derived/reads_totals.yaml": json.dumps({"name": "reads_changes.totals", "sql": sql.format(twins.table)})})
    for flushes in (False, True, False):
        stele.cli("derived", "pause", "reads_changes.totals")
        twins.write(30)
        twins.delete()
        if flushes:
            stele.cli("admin", "flush", twins.table)
        stele.cli("derived", "resume", "reads_changes.totals")
        stele.cli("derived", "status", "--wait", "reads_changes.totals")
        totals = stele.rest.sql("select name, host, samples, total from reads_changes.totals order by 1, 2")
        assert totals == stele.rest.sql(sql.format(twins.ordinary) + " order by 1, 2")


def test_a_long_series_is_merged_in_pieces_while_its_tablet_splits(cluster):
    table, count, model = "reads.long", 70_000, {}
    metrics = Metrics.create(cluster, table)
    for version, steps in enumerate([range(count), range(30_000, 40_000, 7), range(5, count, 3)]):
        cluster.cli("admin", "flush", table)
        samples = {START + step: version for step in steps}
        metrics.write([({"__name__": "long"}, list(samples.items()))])
        model |= samples
    newest = cluster.rest.get(f"/v1/tables/{table}/rows?order=desc&limit=45000")["rows"]
    assert [row["value"] for row in newest] == list(model.values())[::-1][:45000]
    assert dict(cluster.rest.sql(f"select value, count(*) from {table} group by 1")) == Counter(model.values())

    def check():
        (found,) = metrics.get("query", query="sum_over_time(long[1h]) + count_over_time(long[1h])", time=(START + count) / 1000)["result"]
        assert float(found["value"][1]) == sum(model.values()) + count

    with ThreadPoolExecutor(1) as pool:
        for step in (1000, 35_000):
            split = pool.submit(split_last_tablet, cluster, table, ["long", {}, timestamp(START + step)])
            while not split.done():
                check()
            split.result()
    check()
    assert metrics.get("series", **{"match[]": "long"}) == [{"__name__": "long"}]
