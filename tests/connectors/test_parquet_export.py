"""The Parquet target, in a folder and in MinIO."""

import json
import os
import random
from datetime import date, datetime
from decimal import Decimal

import pytest
from harness.rest import wait_for
from kit import sources
from kit import target_checks as checks
from kit.daemon import certificates
from kit.exports import (
    Changes,
    Exported,
    check_lifecycle,
    comparable,
    numbered,
    run_with_kills,
)
from kit.parquet_stores import (
    ACCESS_KEY,
    BUCKET,
    SECRET_KEY,
    FolderStore,
    Minio,
    read_with_duckdb,
    read_with_pandas,
)
from kit.workload import SEED, repeating, wait_for_progress
from pyarrow import parquet
from support import servers


@pytest.fixture(scope="module")
def shared_stele(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("parquet")
    with servers.up(binary, folder, sources.secrets_option(folder), f"--export-locations={folder}/lake") as server:
        yield server


@pytest.fixture
def store(stele):
    return FolderStore(stele.folder / "lake", stele.process)


@pytest.fixture(scope="module")
def minio(binary, tmp_path_factory):
    with Minio(certificates(binary, tmp_path_factory.mktemp("minio"))) as server:
        yield server


def login(stele, minio):
    password, ca = (sources.secret(stele, "minio", SECRET_KEY), sources.secret(stele, "minio.crt", minio.ca.read_text()))
    return checks.Login(
        minio, url=f"s3://{ACCESS_KEY}@{BUCKET}/exports?endpoint=https://{minio.address}", password=password, tls={"ca": ca}
    )


def manifest(folder):
    return wait_for("a manifest", lambda: json.loads(max(folder.glob("manifests/*.json")).read_text()))


def check_samples(folder, keys):
    native = {"endless": float("-inf"), "at": datetime.fromisoformat("1969-12-31T23:59:59.999999"), "day": date(1, 2, 3), "raw": b"\0\xff"}
    native |= {"money": Decimal(checks.VALUES["money"]), "doc": checks.AS_JSON["doc"]}
    for read in (read_with_duckdb, read_with_pandas):
        assert sorted(read(folder), key=lambda row: row["id"]) == [checks.VALUES | native | {"id": key} for key in keys]


def test_duckdb_and_pandas_read_all_types(stele, store):
    checks.export_samples(stele, "ptypes", store.connection())
    check_samples(store.root / "ptypes", [1, 2])


def test_an_export_stays_in_the_allowed_folder(stele, store):
    url = store.connection()["url"]
    checks.check_refused(stele, f"{url}/%2E%2E/outside", "a", "cannot contain")
    checks.check_refused(stele, url, "..", "cannot name the folder")
    checks.wait_for_error(checks.export_query(stele, "poutside", f"{url}side", "select 1 as id", ["id"]), "--export-locations")
    assert not (stele.folder / "lakeside").exists()


def test_a_symbolic_link_does_not_lead_out_of_the_allowed_folder(stele, store, tmp_path):
    store.root.mkdir(exist_ok=True)
    (store.root / "link").symlink_to(tmp_path)
    export = checks.export_query(stele, "plink", f"{store.connection()['url']}/link", "select 1 as id", ["id"])
    checks.wait_for_error(export, "--export-locations")
    assert not list(tmp_path.iterdir())


@pytest.mark.long
@pytest.mark.parametrize("check", [check_lifecycle, checks.check_takeover])
def test_delivery(stele, store, tmp_path, check):
    check(stele, tmp_path, store, f"p{check.__name__}")


@pytest.mark.long
def test_replayed_batches_lose_no_row(stele, store, tmp_path):
    def save_marker():
        saved = manifest(folder := store.root / "preplay")

        def restore():
            sequence = manifest(folder)["sequence"] + 1
            (folder / "new").write_text(json.dumps(manifest(folder) | {"sequence": sequence, "checkpoint": saved["checkpoint"]}))
            (folder / "new").rename(folder / f"manifests/{sequence:016}.json")

        return restore

    checks.check_replay(Exported(stele, tmp_path, store, "preplay"), save_marker)


@pytest.mark.long
def test_small_files_are_merged_without_a_snapshot(stele, store):
    export, folder = (checks.export_samples(stele, "pmerged", store.connection()), store.root / "pmerged")
    for key in range(3, 41):
        stele.rest.ingest("pmerged.raw", [{"id": key} | checks.VALUES])
        wait_for("the file", lambda key=key: sum(file["rows"] for file in manifest(folder)["files"]) == key)
        assert len(manifest(folder)["files"]) <= 16
    assert export.catch_up()["snapshots"] == 1
    assert len(list(folder.glob("data/*"))) <= 32 and len(list(folder.glob("manifests/*"))) == 8
    check_samples(folder, range(1, 41))


@pytest.mark.long
def test_changes_that_outgrow_the_snapshot_are_compacted(stele, store, tmp_path):
    export = Exported(stele, tmp_path, store, "pgrown", sql="select unnest(range(n)) as id from pgrown.input")
    export.put([{"id": 1, "n": 1}])
    export.settle()
    export.put([{"id": 1, "n": 100_002}])
    export.connector.wait_until("the second snapshot", lambda status: status["snapshots"] == 2 and status["state"] == "streaming", 600)
    assert len(parquet.read_table(store.root / "pgrown/data")["_stele_stamp"].unique()) == 1
    assert len(store.rows("pgrown")) == 100_002


@pytest.mark.long
def test_an_erased_row_is_in_no_file(stele, store, tmp_path):
    export, folder = Exported(stele, tmp_path, store, "perased"), store.root / "perased"
    for n in range(2):
        export.put(numbered(range(3), n))
        export.wait_equal()
    export.delete([2])
    export.wait_equal()
    assert comparable(read_with_pandas(folder)) == export.expected()
    # The first subject has only old rows. The last one leaves an empty table.
    for subjects, left in [(["2"], [0, 1]), (["0", "1"], [])]:
        path = "/v1/privacy/erasures/" + str(stele.rest.post("/v1/privacy/erasures", {"subjects": subjects, "kind": "perased"})["id"])
        wait_for("the receipt", lambda path=path: stele.rest.get(path)["remains"], 300)
        assert sorted(parquet.read_table(folder / "data")["id"].to_pylist()) == left
        assert len(store.rows("perased")) == len(read_with_pandas(folder)) == len(left)


@pytest.mark.long
def test_lost_files_are_replaced_and_those_of_others_stay(stele, store, tmp_path):
    theirs = store.root / "plost/data/theirs.parquet"
    theirs.parent.mkdir(parents=True)
    theirs.write_text("theirs")
    export = Exported(stele, tmp_path, store, "plost")
    export.put(numbered(range(3)))
    export.wait_state("paused", "has data")
    export.deploy(overwrite=True)
    export.wait_state("streaming")
    export.settle()
    (store.root / "plost" / manifest(store.root / "plost")["files"][0]["path"]).unlink()
    export.deploy(max_rows_per_second=1000)
    export.settle()
    (store.root / "plost/manifests").rename(tmp_path / "lost")
    export.settle()
    assert theirs.read_text() == "theirs" and len(list(theirs.parent.iterdir())) == 2


@pytest.mark.long
def test_a_folder_is_equal_after_kills(stele, store, tmp_path):
    export, rng = (Exported(stele, tmp_path, store, "pkilled", max_rows_per_second=20), random.Random(SEED))
    with repeating(lambda: Changes(export).step(rng)):
        for _ in range(2):
            wait_for("the status", export.status)
            wait_for_progress(export.connector)
            store.kill()
            store.start()
    wait_for("the input", export.expected)
    export.wait_equal()


@pytest.mark.long
def test_minio_with_keys_and_tls(stele, minio, tmp_path):
    checks.check_login(stele, tmp_path, login(stele, minio), "plogin", "SignatureDoesNotMatch")


@pytest.mark.long
@pytest.mark.parametrize("check", [run_with_kills, checks.check_frozen_writer])
def test_minio_faults(cluster, minio, tmp_path, check):
    check(cluster, tmp_path, login(cluster, minio), f"p{check.__name__}")


@pytest.mark.long
def test_the_credentials_of_the_process_reach_only_allowed_locations(binary, minio, tmp_path, monkeypatch):
    variables = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_ENDPOINT": f"https://{minio.address}"}
    for name in [name for name in os.environ if name.startswith("AWS_") and name != "AWS_EC2_METADATA_DISABLED"]:
        monkeypatch.delenv(name)
    for name, value in (variables | {"AWS_REGION": "us-east-1", "SSL_CERT_FILE": str(minio.ca)}).items():
        monkeypatch.setenv(name, value)
    allowed = f"s3://{BUCKET}/exports"
    with servers.up(binary, tmp_path, f"--export-locations={allowed}") as stele:
        export = Exported(stele, tmp_path, checks.Login(minio, url=f"s3://{BUCKET}/other"), "pambient")
        export.put(numbered(range(3)))
        checks.wait_for_error(export.connector, "--export-locations")
        export.deploy(connection=allowed)
        export.wait_equal()
