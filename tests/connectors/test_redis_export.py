"""The Redis target."""

import pytest
from harness.rest import wait_for
from kit import target_checks as checks
from kit.daemon import certificates
from kit.exports import Exported, check_lifecycle, numbered, run_with_kills
from kit.redis_server import RedisServer
from kit.sources import secret
from support import docs


@pytest.fixture(scope="module")
def redis(binary, tmp_path_factory):
    with RedisServer(certificates(binary, tmp_path_factory.mktemp("redis"))) as server:
        yield server


def test_all_types_arrive(stele, redis):
    checks.export_samples(stele, "rtypes", redis.connection())
    texts = {"min": "-9223372036854775808", "tiny": "5e-324", "flag": "false", "raw": "\0\udcff"}
    for key in "12":
        assert redis.client.hgetall(f"rtypes:{key}") == checks.VALUES | checks.AS_JSON | texts | {"id": key}


def test_different_keys_have_different_names(stele, redis):
    sql = "select * from (values ('a:b', 'c'), ('a', 'b:c'), ('a%3Ab', 'c'), ('', '%null'), ('', null), (null, null)) t(x, y)"
    checks.wait_for_rows(checks.export_query(stele, "rkeys", redis.connection(), sql, ["x", "y"]), 6)
    names = ["a%3Ab:c", "a:b:c", "a%253Ab:c", ":%25null", ":%null", "%null:%null"]
    assert set(redis.client.keys("rkeys:*")) == {f"rkeys:{name}" for name in names}


def test_invalid_settings_are_refused(stele, redis):
    url = redis.connection()["url"]
    checks.check_refused(stele, url, "a*", "cannot be a key prefix")
    checks.check_refused(stele, url, "_stele", "is reserved")
    checks.check_refused(stele, f"{url}/first", "a", "not a database number")


@pytest.mark.long
@pytest.mark.parametrize("check", [check_lifecycle, checks.check_takeover])
def test_delivery(stele, redis, tmp_path, check):
    check(stele, tmp_path, redis, f"r{check.__name__}")


@pytest.mark.long
def test_replayed_batches_lose_no_row(stele, redis, tmp_path):
    def save_marker():
        saved = redis.client.hget("_stele:export:rreplay", "checkpoint")
        return lambda: redis.client.hset("_stele:export:rreplay", "checkpoint", saved)

    checks.check_replay(Exported(stele, tmp_path, redis, "rreplay"), save_marker)


@pytest.mark.long
def test_the_documented_user_logs_in_over_tls(stele, redis, tmp_path):
    [(_, command)] = docs.blocks("guides/export-targets.md", "Redis permissions")
    redis.client.execute_command(*command.replace("totals", "rlogin").split())
    url, password = (f"redis://stele@127.0.0.1:{redis.tls_port}", secret(stele, "redis", "PASSWORD"))
    target = checks.Login(redis, url=url, password=password, tls=checks.mutual_tls(stele, redis.folder))
    checks.check_login(stele, tmp_path, target, "rlogin", "WRONGPASS")


@pytest.mark.long
def test_the_keys_of_others_stay(stele, redis, tmp_path):
    redis.client.mset({"app:a:1": "theirs", "app:a:x": "theirs", "app:ab:1": "theirs"})
    export = Exported(stele, tmp_path, redis, "rothers", to="app:a")
    export.put(numbered(range(3)))
    export.wait_state("paused", "has data")
    export.deploy(overwrite=True)
    export.wait_state("streaming")
    for name, to in [("router", "app"), ("rinner", "app:a:b")]:
        Exported(stele, tmp_path, redis, name, to=to, overwrite=True).wait_state("paused", "overlaps")
    export.wait_equal()
    assert redis.client.get("app:ab:1") == "theirs"


@pytest.mark.long
def test_it_recovers_from_lost_writes_and_full_memory(stele, redis, tmp_path):
    export = Exported(stele, tmp_path, redis, "rlost")
    export.put(numbered(range(10)))
    export.settle()
    redis.client.save()
    export.delete([1])
    export.wait_equal()
    redis.kill()
    redis.start()
    export.wait_equal()

    before = export.delivered()
    redis.client.config_set("maxmemory", 1)
    export.put(numbered(range(10), 1))
    checks.wait_for_error(export.connector, "maxmemory")
    assert redis.client.hget("rlost:2", "n") == "2" and len(redis.client.keys("rlost:*")) == len(before)
    redis.client.config_set("maxmemory", 0)
    export.wait_equal()

    export.deploy(max_rows_per_second=4)
    redis.client.flushall()
    wait_for("a snapshot", lambda: redis.client.scard("_stele:snapshot:rlost") > 1)
    redis.client.delete("_stele:snapshot:rlost")
    export.settle()
    assert export.delivered() == export.expected()
    assert redis.client.keys("_stele:snapshot:*") == []


@pytest.mark.long
@pytest.mark.parametrize("check", [run_with_kills, checks.check_frozen_writer])
def test_faults(cluster, redis, tmp_path, check):
    check(cluster, tmp_path, redis, f"r{check.__name__}")
