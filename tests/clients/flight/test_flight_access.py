"""Flight SQL with TLS, tokens, policies, quotas, the audit log and the erasure ledger."""

from typing import Any

import pyarrow as pa
import pytest
from adbc_driver_manager import Error
from flight_clients import ENDLESS, Plain, connect, field, ingest, rows, running
from harness.rest import wait_for
from pyarrow import flight
from support.docs import run_examples
from support.servers import Stele

CARDS = "select id, card from crm.users order by id"
ROLES = """
roles:
  flight_writer: {grants: [{on: "flight.*", rights: [write]}]}
  flight_owner: {grants: [{on: "flight.*", rights: [read, write, deploy]}]}
  flight_narrow: {grants: [{on: flight.people, rights: [read], columns: [id]}]}
"""


@pytest.fixture(scope="module", autouse=True)
def roles(secured: Stele) -> None:
    people = "{name: flight.people, key: [id: string], columns: {wage: int64}, subject: {column: id}}"
    secured.apply({"sources/flight_people.yaml": people, "access/flight.yaml": ROLES})


def wait_for_event(server: Stele, principal: str, kind: str, table: str) -> Any:
    path = f"/v1/auth/audit?principal={principal}&kind={kind}"
    return wait_for(
        f"a {kind} event",
        lambda: [
            event
            for event in server.rest.get(path)["events"]
            if event["object"] == table
        ],
    )[0]


@pytest.mark.parametrize(
    "options", [{}, {"token": "wrong"}, {"username": "ann", "password": "wrong"}]
)
def test_a_valid_token_is_needed(secured: Stele, options: dict[str, str]) -> None:
    with (
        pytest.raises(Error, match="(?i)unauthenticated"),
        connect(secured, **options) as connection,
    ):
        rows(connection, "select 1")


def test_masks_and_row_policies_apply_after_a_handshake(secured: Stele) -> None:
    token = secured.token("flight_carol", "analyst")
    # The three names give all lengths of base64 padding.
    for user in ["a", "ab", "abc"]:
        with connect(secured, username=user, password=token) as connection:
            assert rows(connection, CARDS) == [("ann", "****1111")]
    assert wait_for_event(secured, "flight_carol", "read", "crm.users")["columns"] == [
        "card"
    ]
    assert Plain(secured).client.authenticate_basic_token("a", token) == (
        b"authorization",
        f"Bearer {token}".encode(),
    )
    assert token not in secured.process.output()


def test_a_ticket_carries_no_rights_and_no_server_state(
    secured: Stele, stele: Stele
) -> None:
    admin = Plain(secured, secured.admin_token)
    info = admin.plan(CARDS)
    assert Plain(secured, secured.token("flight_dan", "analyst")).open(info).read_all()[
        "id"
    ].to_pylist() == ["ann"]
    with pytest.raises(flight.FlightUnauthorizedError):
        Plain(secured, secured.token("flight_eve")).read(info)
    wait_for_event(secured, "flight_eve", "denial", "crm.users")
    assert Plain(stele).read(admin.plan("select 1 as n")).to_pydict() == {"n": [1]}


def test_metadata_shows_only_what_is_granted(secured: Stele) -> None:
    token = secured.token("flight_fay", "flight_narrow")
    plain = Plain(secured, token)
    assert set(
        plain.read(plain.info("CommandGetDbSchemas"))["db_schema_name"].to_pylist()
    ) - {"system"} == {"flight"}
    assert plain.read(plain.info("CommandGetTables", field(4, "TABLE")))[
        "table_name"
    ].to_pylist() == ["people"]
    assert len(plain.read(plain.info("CommandGetPrimaryKeys", field(3, "users")))) == 0
    with connect(secured, token) as connection:
        assert connection.adbc_get_table_schema(
            "people", db_schema_filter="flight"
        ).names == ["id"]


def test_ingest_needs_write_and_table_changes_need_deploy(secured: Stele) -> None:
    data = pa.table({"n": [1]})
    with (
        connect(secured, secured.token("flight_gus", "flight_owner")) as owner,
        connect(secured, secured.token("flight_hal", "flight_writer")) as writer,
    ):
        assert [
            ingest(owner, "flight.owned", data),
            ingest(writer, "flight.owned", data, "create_append"),
        ] == [1, 1]
        for table, mode in [
            ("flight.owned", "replace"),
            ("flight.new", "create"),
            ("crm.users", "create"),
            ("crm.none", "append"),
        ]:
            with pytest.raises(Error, match="UNAUTHORIZED"):
                ingest(writer, table, data, mode)
        with pytest.raises(Error, match="UNAUTHORIZED"):
            rows(writer, "drop table flight.owned")
        assert rows(owner, "select count(*) from flight.owned") == [(2,)]
    assert (
        "create-table"
        in wait_for_event(secured, "flight_gus", "admin", "flight.owned")["action"]
    )


def test_ingest_keeps_privacy_settings_and_erasures(secured: Stele) -> None:
    data = pa.table({"id": ["flight-erased", "flight-kept"]})
    secured.cli("privacy", "erase", "--kind", "user", "flight-erased", "--no-wait")
    with connect(secured, secured.admin_token) as admin:
        with pytest.raises(Error, match="privacy tags or a subject"):
            ingest(admin, "flight.people", data, "replace")
        with pytest.raises(Error, match=r"row 1.*erase"):
            ingest(admin, "flight.people", data, "append")
        assert rows(admin, "select id from flight.people") == [("flight-kept",)]


def test_a_stream_holds_its_quota_and_only_its_principal_cancels_it(
    secured: Stele,
) -> None:
    secured.rest.call("PUT", "/v1/auth/quotas/principal/flight_ida", {"concurrency": 1})
    plain = Plain(secured, secured.token("flight_ida"))
    info = plain.plan(ENDLESS)
    stream = plain.open(info)
    with pytest.raises(pa.ArrowException, match="quota"):
        plain.plan("select 1")
    assert not Plain(secured, secured.token("flight_joe")).cancel(info)
    assert [found["user"] for found in running(secured)] == ["flight_ida"]
    stream.cancel()
    wait_for("the end of the query", lambda: not running(secured))
    assert len(plain.read(plain.plan("select 1"))) == 1


def test_docs(secured: Stele) -> None:
    run_examples(secured, "guides/flight-sql.md", "Tokens and TLS")
