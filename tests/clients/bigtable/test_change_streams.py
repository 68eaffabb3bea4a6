"""The protocol of `ReadChangeStream`, its retention and its access rules, with Google's Python client."""

import random
import shutil
from datetime import timedelta
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from admin_support import Instance
from change_support import (
    ONE_DAY,
    FeedReplica,
    data_changes,
    merge,
    now,
    read_stream,
    resume,
    run_procedure,
    split,
)
from google.api_core import exceptions
from harness.rest import RestError, wait_for
from support import docs, servers
from support.programs import java, run
from support.servers import Stele

OUT_OF_RANGE = 11


@pytest.fixture
def instance(stele: Stele) -> Instance:
    """An instance whose table `t` has a change stream."""
    instance = Instance(stele)
    instance.create("t", "f", change_stream_config=ONE_DAY)
    return instance


def keys(instance: Instance, table: str = "t", **request: Any) -> list[bytes]:
    return [change.row_key for change in data_changes(read_stream(instance, table, **{"end_time": now(), **request}))]


def test_a_live_stream_has_heartbeats_and_tokens_resume_it(instance: Instance) -> None:
    instance.write("t", b"before", b"0")
    stream = read_stream(instance, "t")
    first, second = (response.heartbeat for response in islice(stream, 2))
    assert first.estimated_low_watermark < second.estimated_low_watermark <= now()
    instance.write("t", b"b", b"1")
    instance.write("t", b"a", b"2")
    b, a = islice(data_changes(stream), 2)
    assert (b.row_key, b.type_.name, b.done, b.chunks[0].mutation.set_cell.value) == (b"b", "USER", True, b"1")
    assert second.estimated_low_watermark <= b.commit_timestamp < a.commit_timestamp
    assert keys(instance, **resume(first.continuation_token)) == [b"b", b"a"]
    assert keys(instance, **resume({"token": b.token})) == [b"a"]
    assert keys(instance, start_time=b.commit_timestamp, end_time=b.commit_timestamp) == [b"b"]
    instance.admin.delete_table(name=instance.path("t"))
    with pytest.raises(exceptions.NotFound):
        list(stream)


def test_a_future_end_time_closes_the_stream_when_it_has_passed(instance: Instance) -> None:
    end = now() + timedelta(milliseconds=300)
    *_, last = read_stream(instance, "t", end_time=end)
    assert now() > end and "close_stream" in last
    assert last.close_stream.status.code == 0 and not last.close_stream.new_partitions


def test_splits_and_merges_close_live_streams_with_tokens_for_the_new_partitions(stele: Stele, instance: Instance) -> None:
    table, whole = f"{instance.dataset}.t", read_stream(instance, "t")
    split(stele.rest, table, "m")
    close = list(whole)[-1].close_stream
    assert close.status.code == OUT_OF_RANGE
    assert [(p.row_range.start_key_closed, p.row_range.end_key_open) for p in close.new_partitions] == [(b"", b"m"), (b"m", b"")]
    left, right = close.continuation_tokens
    instance.write("t", b"z", b"unread")
    instance.write("t", b"a", b"read")
    live = read_stream(instance, "t", partition=left.partition, **resume(left))
    assert next(data_changes(live)).row_key == b"a"
    merge(stele.rest, table)
    closes = [list(stream)[-1].close_stream for stream in (live, read_stream(instance, "t", partition=right.partition, **resume(right)))]
    instance.write("t", b"b", b"merged")
    tokens = [close.continuation_tokens[0] for close in closes]
    assert keys(instance, partition=closes[0].new_partitions[0], **resume(*tokens)) == [b"z", b"b"]
    with pytest.raises(exceptions.InvalidArgument, match="cover"):
        keys(instance, **resume(tokens[0]))


def test_a_large_value_is_chunked(stele: Stele, instance: Instance) -> None:
    start, key, value = now(), b"k" * 4096, random.Random(1).randbytes(5_000_000)
    instance.write("t", key, value)
    run_procedure(stele.rest, "flush", table=f"{instance.dataset}.t")
    messages = list(data_changes(read_stream(instance, "t", start_time=start, end_time=now())))
    assert [(m.type_.name, m.row_key) for m in messages] == [("USER", key)] + [("CONTINUATION", b"")] * 4
    assert [(m.done, bool(m.token), m.chunks[0].chunk_info.last_chunk) for m in messages] == [(False,) * 3] * 4 + [(True,) * 3]
    assert [m.chunks[0].chunk_info.chunked_value_offset for m in messages] == list(range(0, len(value), 1 << 20))
    assert b"".join(m.chunks[0].mutation.set_cell.value for m in messages) == value


def test_a_dropped_range_resumes_between_its_rows(stele: Stele, instance: Instance) -> None:
    rows = [b"%03d" % n + b"-" * 4000 for n in range(300)]
    mutations = [{"set_cell": {"family_name": "f", "value": b"v"}}]
    list(instance.data.mutate_rows(table_name=instance.path("t"), entries=[{"row_key": key, "mutations": mutations} for key in rows]))
    start = now()
    instance.admin.drop_row_range({"name": instance.path("t"), "delete_all_data_from_table": True})
    deletes = list(data_changes(read_stream(instance, "t", start_time=start, end_time=now())))
    assert [change.row_key for change in deletes if "delete_from_family" in change.chunks[0].mutation] == rows
    run_procedure(stele.rest, "compact", table=f"{instance.dataset}.t")
    assert keys(instance, **resume({"token": deletes[9].token})) == rows[10:]


def test_changes_that_were_not_recorded_are_an_error(stele: Stele, instance: Instance) -> None:
    start = now()
    instance.write("t", b"recorded", b"1")
    instance.update("t", change_stream_config=None)
    instance.write("t", b"missed", b"2")
    with pytest.raises(exceptions.FailedPrecondition, match="no change stream"):
        keys(instance, start_time=start)
    instance.update("t", change_stream_config=ONE_DAY)
    enabled = now()
    instance.write("t", b"again", b"3")
    for _ in ("in the memtable", "flushed"):
        with pytest.raises(exceptions.OutOfRange, match="not recorded"):
            keys(instance, start_time=start)
        assert keys(instance, start_time=enabled) == [b"again"]
        run_procedure(stele.rest, "flush", table=f"{instance.dataset}.t")


@pytest.mark.long
def test_a_token_from_before_a_restore_of_the_masters_is_an_error(binary: str, tmp_path: Path) -> None:
    store = f"--store={tmp_path}/bucket"
    with servers.up(binary, tmp_path, store, "--log=object") as server:
        instance, start = Instance(server), now()
        instance.create("t", "f", change_stream_config=ONE_DAY)
        instance.write("t", b"a", b"1")
        (change,) = data_changes(read_stream(instance, "t", start_time=start, end_time=now()))
        server.process.kill()
        shutil.rmtree(tmp_path / "data")
        run(binary, "master", "restore", f"--data-dir={tmp_path}/data/master", store)
        server.process.start()
        wait_for("the table", lambda: server.rest.sql(f"select count(*) from {instance.dataset}.t"))
        with pytest.raises(exceptions.OutOfRange, match="before a restore"):
            keys(instance, **resume({"token": change.token}))
        assert keys(instance, start_time=start) == [b"a"]


def test_bad_requests_are_refused(instance: Instance) -> None:
    instance.create("other", "f", change_stream_config=ONE_DAY)
    own, foreign = (next(read_stream(instance, table, end_time=now())).heartbeat.continuation_token for table in ("t", "other"))
    requests: list[dict[str, Any]] = [
        resume(),
        resume(foreign),
        resume(own, own),
        resume({"token": own.token[:-4]}),
        {"start_time": now() + timedelta(hours=1), "end_time": None},
        {"start_time": now(), "end_time": now() - timedelta(hours=1)},
        {"heartbeat_duration": timedelta(seconds=-1)},
        {"partition": {"row_range": {"start_key_closed": b"z", "end_key_open": b"a"}}},
    ]
    for request in requests:
        with pytest.raises(exceptions.InvalidArgument):
            keys(instance, **request)
    with pytest.raises(exceptions.OutOfRange, match="expired"):
        keys(instance, start_time=now() - timedelta(days=2))


def test_a_stream_needs_unrestricted_reading_for_as_long_as_it_is_open(secured: Stele) -> None:
    roles = "roles: {streamer: {grants: [{on: cdc.notes, rights: [read]}]}}\n"
    source = "{name: cdc.notes, key: [id: string], columns: {body: string}, change_stream: {retention: 1h}}"
    secured.apply({"sources/cdc_notes.yaml": source, "access/streams.yaml": roles})
    issued = secured.rest.post("/v1/auth/tokens", {"principal": "rita", "roles": ["streamer"]})
    rita, sam = (Instance(secured, token=issued["token"]), Instance(secured, token=secured.token("sam", "streamer")))
    revoked, restricted = read_stream(rita, "cdc.notes"), read_stream(sam, "cdc.notes")
    secured.rest.ingest("cdc.notes", [{"id": "a", "body": "hello"}])
    cell = next(data_changes(revoked)).chunks[-1].mutation.set_cell
    assert (cell.column_qualifier, cell.value) == (b"body", b"hello")
    secured.rest.call("DELETE", f"/v1/auth/tokens/{issued['id']}")
    with pytest.raises(exceptions.Unauthenticated):
        list(revoked)
    secured.apply({"access/streams.yaml": roles + "row_policies: {cdc.notes: {streamer: \"id = 'b'\"}}"})
    with pytest.raises(exceptions.PermissionDenied):
        list(restricted)
    with pytest.raises(exceptions.PermissionDenied):
        list(sam.data.generate_initial_change_stream_partitions(table_name=sam.path("cdc.notes")))


def test_the_examples_of_the_guide(stele: Stele) -> None:
    assert "ann" in docs.run_examples(stele, "guides/change-data-capture.md", "Read a change stream")
    assert "upsert" in docs.run_examples(stele, "guides/change-data-capture.md", "Read a change feed")


@pytest.mark.long
def test_the_java_client_accepts_chunks_deletes_and_splits(stele: Stele, instance: Instance) -> None:
    instance.write("t", b"a", b"x" * 2_500_000)
    instance.write("t", b"z", b"x")
    deletes = [{"delete_from_column": {"family_name": "f", "column_qualifier": b"q"}}, {"delete_from_row": {}}]
    instance.data.mutate_row(table_name=instance.path("t"), row_key=b"z", mutations=deletes)
    split(stele.rest, f"{instance.dataset}.t", "m")
    printed = java("ChangeStreamReader.java", stele.address.rpartition(":")[2], instance.name.rpartition("/")[2], env=stele.env)
    assert printed.splitlines() == ["a set 2500000", "z set 1", "z other", "z other"]


def files_with(server: Stele, marker: bytes, pattern: str = "*") -> list[Path]:
    return [path for path in (server.folder / "data").rglob(pattern) if path.is_file() and marker in path.read_bytes()]


@pytest.mark.long
def test_log_files_are_merged_and_expire_and_an_idle_reader_continues(binary: str, tmp_path: Path) -> None:
    with servers.up(binary, tmp_path) as server:
        instance, start, rows = Instance(server), now(), [b"%d" % n for n in range(8)]
        instance.create("t", "f", change_stream_config=ONE_DAY)
        for count, key in enumerate(rows, 1):
            instance.write("t", key, b"v")
            run_procedure(server.rest, "flush", table=f"{instance.dataset}.t")
            assert keys(instance, start_time=start) == rows[:count]
        wait_for("one merged log file", lambda: len(files_with(server, b"STCH", "sst/*")) == 1)
        assert keys(instance, start_time=start) == rows
        idle = read_stream(instance, "t")
        instance.update("t", change_stream_config={"retention_period": timedelta(seconds=1)})
        # A compaction ends the grace period of the shorter retention.
        run_procedure(server.rest, "compact", table=f"{instance.dataset}.t")
        wait_for("the log to expire", lambda: not files_with(server, b"STCH", "sst/*"), 110)
        instance.update("t", change_stream_config=ONE_DAY)
        with pytest.raises(exceptions.OutOfRange):
            keys(instance, start_time=start)
        instance.write("t", b"new", b"v")
        assert next(data_changes(idle)).row_key == b"new"


@pytest.mark.long
def test_an_erasure_reaches_live_readers_and_removes_the_history(binary: str, tmp_path: Path) -> None:
    subject = "Zq7xK2vWm9Rt4LpB"
    with servers.up(binary, tmp_path) as server:
        source = "{name: cdc.users, key: [id: string], columns: {n: int64}, subject: {column: id}, change_stream: {retention: 1h}}"
        (tmp_path / "users.yaml").write_text(source)
        server.cli("table", "create", "users.yaml")
        instance, start, feed = (Instance(server), now(), FeedReplica(server.rest, "cdc.users", consumer="slow"))
        server.rest.ingest("cdc.users", [{"id": subject, "n": 1}, {"id": "bob", "n": 2}])
        run_procedure(server.rest, "flush", table="cdc.users")
        assert len(feed.finish_pass()) == len(files_with(server, subject.encode(), "sst/*")) == 2
        live = read_stream(instance, "cdc.users")
        server.cli("privacy", "erase", subject, "--no-wait")
        delete = next(data_changes(live))
        assert subject.encode() in delete.row_key and "delete_from_family" in delete.chunks[0].mutation
        wait_for("the purge", lambda: server.rest.get("/v1/privacy/erasures/1")["state"] == "purging")
        server.rest.ingest("cdc.users", [{"id": "carl", "n": 3}])
        server.cli("privacy", "receipt", "1", "--wait")
        wait_for("no file to have the subject", lambda: not files_with(server, subject.encode()))
        assert [key[:4] for key in keys(instance, "cdc.users", **resume({"token": delete.token}))] == [b"carl"]
        with pytest.raises(exceptions.OutOfRange, match="erasure"):
            keys(instance, "cdc.users", start_time=start)
        with pytest.raises(RestError, match="410"):
            feed.finish_pass()
