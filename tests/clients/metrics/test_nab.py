"""The Numenta Anomaly Benchmark in a metrics table gives DuckDB's answers.

49 points repeat a time of their series, and a metrics table keeps one value for each time. So every point that a later line would
overwrite gets the label `repeat`, which counts those later lines.
"""

import csv
import gzip
import os
from collections import Counter, defaultdict
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import pytest
from support.metrics import Metrics

DATA = Path(os.environ.get("STELE_TEST_DATA", "")) / "nab"
pytestmark = pytest.mark.skipif(not DATA.is_dir(), reason="STELE_TEST_DATA has no folder nab")

POINTS = """
    with p as (select labels->>'category' as category, name as metric, labels->>'instance' as instance, labels->>'repeat' as later,
                      time as ts, value from nab.samples)"""
QUERIES = {
    "01_totals": """
        select sum(points), count(*), sum(points - times), min(first_ts), max(last_ts)
        from (select count(*) as points, count(distinct ts) as times, min(ts) as first_ts, max(ts) as last_ts
              from p group by category, metric, instance) as s""",
    "02_series": """
        select category, metric, instance, count(*), count(distinct ts), min(ts), max(ts), min(value), max(value), avg(value),
               last_value(value order by ts) filter (where later is null)
        from p group by 1, 2, 3 order by 1, 2, 3""",
    "03_cpu_hourly": """
        select date_trunc('hour', ts), count(*), avg(value), min(value), max(value) from p
        where metric = 'ec2_cpu_utilization' and instance = '24ae8d' and ts < '2014-02-16 14:00:00' group by 1 order by 1""",
    "04_cpu_daily_by_instance": """
        select ts::date, count(distinct instance), count(*), max(value), percentile_disc(0.95) within group (order by value)
        from p where metric = 'ec2_cpu_utilization' group by 1 order by 1""",
    "05_tweets_daily": """
        select day, sum(n), last_value(instance order by n), max(n)
        from (select ts::date as day, instance, sum(value) as n from p where metric = 'twitter_volume' group by 1, 2) as d
        where day between date '2015-03-01' and date '2015-03-14' group by 1 order by 1""",
    "06_above_threshold": """
        select metric, instance, count(*), min(ts), max(ts) from p
        where metric in ('ec2_cpu_utilization', 'rds_cpu_utilization') and value >= 90 group by 1, 2 order by 1, 2""",
    "07_gaps": """
        select category, metric, instance, count(*), max(s)
        from (select *, extract(epoch from ts - lag(ts) over (partition by category, metric, instance order by ts)) as s from p) as g
        where s > 3600 group by 1, 2, 3 order by 1, 2, 3""",
    "08_taxi_moving": """
        select day, a, avg(a) over (order by day rows between 6 preceding and current row)
        from (select ts::date as day, avg(value) as a from p where metric = 'nyc_taxi' group by 1) as d order by 1 limit 14""",
    "09_delta": """
        select ts, value, value - lag(value) over (order by ts) as rise from p
        where metric = 'elb_request_count' order by rise desc nulls last, ts limit 10""",
}


def instant(text):
    return datetime.fromisoformat(text).replace(tzinfo=UTC)


def parsed(value):
    for parse in (float, lambda text: instant(text).isoformat()):
        with suppress(ValueError):
            return parse(value)
    return value


def answer(name):
    return list(csv.reader((DATA / "answers" / f"{name}.csv").read_text().splitlines()))[1:]


@pytest.fixture(scope="module")
def nab(stele):
    series, later = defaultdict(list), Counter()
    with gzip.open(DATA / "points.csv.gz", "rt") as file:
        for *names, ts, value in list(csv.reader(file))[:0:-1]:
            series[(*names, str(later[*names, ts] or ""))].append((int(instant(ts).timestamp()) * 1000, float(value)))
            later[*names, ts] += 1
    metrics = Metrics.create(stele, "nab.samples")
    for number, (names, samples) in enumerate(series.items()):
        metrics.write([(dict(zip(["category", "__name__", "instance", "repeat"], names, strict=True)), samples)])
        if number == len(series) * 3 // 4:
            stele.cli("admin", "flush", "nab.samples")
    return metrics


@pytest.mark.usefixtures("nab")
@pytest.mark.parametrize("name", QUERIES)
def test_sql_gives_the_known_answer(stele, name):
    for found, expected in zip(stele.rest.sql(POINTS + QUERIES[name]), answer(name), strict=True):
        close = [pytest.approx(value, rel=1e-9) if isinstance(value, float) else value for value in map(parsed, expected)]
        assert list(map(parsed, found)) == close


def test_promql_gives_the_hourly_answer(nab):
    hours = answer("03_cpu_hourly")
    start, end = (instant(row[0]).timestamp() + 3599 for row in (hours[0], hours[-1]))
    for column, function in enumerate(["count", "avg", "min", "max"], 1):
        query = f'{function}_over_time(ec2_cpu_utilization{{instance="24ae8d"}}[1h])'
        (found,) = nab.get("query_range", query=query, start=start, end=end, step=3600)["result"]
        assert [float(value) for _, value in found["values"]] == pytest.approx([float(row[column]) for row in hours], rel=1e-9)
