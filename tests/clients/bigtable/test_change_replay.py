"""A seeded workload under faults: replays of the change stream and of the change feed must equal the table."""

import random
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import pytest
from admin_support import Instance
from change_support import (
    FAMILIES,
    ONE_DAY,
    FeedReplica,
    StreamReplica,
    merge,
    run_procedure,
    split,
    stored_cells,
)
from google.api_core.exceptions import ServiceUnavailable
from support.servers import Cluster


def random_mutation(rng: random.Random) -> dict[str, Any]:
    column = {"family_name": rng.choice("fg"), "column_qualifier": rng.choice([b"a", b"b", b"c"])}
    time = rng.randrange(4) * 1000
    counter = {"family_name": "sum", "column_qualifier": {"raw_value": b"n"}, "timestamp": {"raw_timestamp_micros": 0}}
    kinds: list[dict[str, Any]] = [
        {"set_cell": {**column, "timestamp_micros": rng.choice([time, -1]), "value": rng.randbytes(rng.randrange(200))}},
        {"add_to_cell": {**counter, "input": {"int_value": rng.randrange(1, 100)}}},
        {"delete_from_column": {**column, "time_range": {"start_timestamp_micros": time, "end_timestamp_micros": time * 2}}},
        {"delete_from_family": {"family_name": column["family_name"]}},
        {"delete_from_row": {}},
    ]
    return rng.choices(kinds, [16, 8, 4, 1, 1])[0]


def write_randomly(instance: Instance, rng: random.Random) -> None:
    def key() -> bytes:
        return b"%03d" % rng.randrange(300)

    table = {"table_name": instance.path("t")}
    entries = [{"row_key": key(), "mutations": [random_mutation(rng) for _ in range(rng.randint(1, 3))]} for _ in range(10)]
    append = {"family_name": "f", "column_qualifier": b"log", "append_value": b"x"}
    list(instance.data.mutate_rows({**table, "entries": entries}))
    instance.data.read_modify_write_row({**table, "row_key": key(), "rules": [append]})
    instance.data.check_and_mutate_row({**table, "row_key": key(), "true_mutations": [random_mutation(rng)]})
    if rng.random() < 0.3:
        instance.admin.drop_row_range({"name": instance.path("t"), "row_key_prefix": key()[:2]})


def faults(cluster: Cluster, table: str) -> list[Callable[[], None]]:
    def kill() -> None:
        for server in cluster.roles.servers:
            server.kill()
        cluster.roles.recover()

    rest = cluster.rest
    return [
        lambda: run_procedure(rest, "flush", table=table),
        lambda: split(rest, table, "105"),
        lambda: run_procedure(rest, "move", tablet=rest.tablets(table)[0]["id"]),
        lambda: split(rest, table, "205"),
        kill,
        lambda: run_procedure(rest, "compact", table=table),
        lambda: merge(rest, table),
    ]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 6))
def test_replays_equal_the_table_after_splits_moves_merges_and_kills(cluster: Cluster, seed: int) -> None:
    instance, rng = Instance(cluster), random.Random(seed)
    instance.create("t", column_families=FAMILIES, change_stream_config=ONE_DAY)
    table = f"{instance.dataset}.t"
    eager, late = StreamReplica(instance, "t"), StreamReplica(instance, "t")
    feed = FeedReplica(cluster.rest, table, limit=40, consumer="replay")
    with ThreadPoolExecutor(1) as pool:
        for fault in faults(cluster, table):
            for _ in range(4):
                write_randomly(instance, rng)
            feed.read_page()
            running = pool.submit(fault)
            for _ in range(4):
                # The outcome of a failed write is unknown, but the stream must agree with the table either way.
                with suppress(ServiceUnavailable):
                    write_randomly(instance, rng)
            running.result()
            eager.catch_up()
            assert eager.cells == stored_cells(instance, "t")
    late.catch_up()
    assert late.cells == eager.cells
    assert late.changes == eager.changes > 300
    feed.finish_pass()
    feed.finish_pass()
    assert sorted(feed.rows.values(), key=lambda row: row["row_key"]) == cluster.rest.get(f"/v1/tables/{table}/rows")["rows"]
