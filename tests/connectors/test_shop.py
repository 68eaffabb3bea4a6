"""The guide of examples/shop, against MongoDB, MySQL and Cassandra."""

import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from bson import Decimal128, json_util
from harness.rest import wait_for
from harness.server import INHERITED
from kit import cassandra_server, mongodb_server, mysql_server
from kit.sources import DEADLINE_SECONDS, Connector
from support import ROOT, docs, programs, servers

EXAMPLE = ROOT / "examples/shop"
SECRET = {"STELE_SECRET_BILLING": "billing-secret"}


@dataclass(frozen=True)
class Shop:
    stele: servers.Stele
    orders: Any
    billing: mysql_server.Database
    cassandra: cassandra_server.CassandraServer

    def balances(self) -> dict[str, tuple[int, str]]:
        rows = self.cassandra.cql("select customer_id, orders, due from shop.balances")
        return {row["customer_id"]: (row["orders"], str(row["due"])) for row in rows}

    def wait_for_balances(self, **expected: tuple[int, str]) -> None:
        wait_for(f"the balances {expected}", lambda: self.balances() == expected, DEADLINE_SECONDS)


def local_project(folder: Path, ports: dict[str, int]) -> Path:
    """A copy of the example in which loopback ports replace the addresses of the Compose services."""
    project = shutil.copytree(EXAMPLE, folder / "shop")
    for path in project.glob("*/*.yaml"):
        text = path.read_text()
        for address, port in ports.items():
            text = text.replace(address, f"127.0.0.1:{port}")
        assert text.count("://") == text.count("127.0.0.1:"), f"{path} has an unknown address"
        path.write_text(text)
    return project


@pytest.fixture
def shop(binary: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    """The databases with the sample rows, after the commands of the guide's section "Deploy"."""
    for name, value in SECRET.items():
        monkeypatch.setitem(INHERITED, name, value)
    with ExitStack() as stack:
        mongodb = stack.enter_context(mongodb_server.started())
        orders = mongodb.create_database("store").collection("orders")
        orders.insert_many(json_util.loads((EXAMPLE / "databases/orders.json").read_text()))
        billing = stack.enter_context(mysql_server.started("mysql")).create_database("billing")
        billing.sql((EXAMPLE / "databases/billing.sql").read_text())
        cassandra = stack.enter_context(cassandra_server.started(tmp_path / "cassandra"))
        stele = stack.enter_context(servers.up(binary, tmp_path))
        ports = {"mongodb:27017": mongodb.port, "mysql:3306": billing.server.port, "cassandra:9042": cassandra.port}
        ((_, commands),) = docs.blocks("../examples/shop/README.md", "Deploy")
        programs.run("bash", "-ec", commands, env=stele.env | SECRET, cwd=local_project(tmp_path, ports))
        yield Shop(stele, orders, billing, cassandra)


def test_the_project_compiles_without_its_databases(binary: str) -> None:
    programs.run(binary, "derived", "validate", cwd=EXAMPLE)
    lineage = programs.run(binary, "derived", "lineage", "shop.balances", cwd=EXAMPLE)
    assert "source/store" in lineage and "source/billing" in lineage


@pytest.mark.long
def test_cassandra_serves_the_join_of_orders_and_payments(shop: Shop) -> None:
    rest = shop.stele.rest
    assert shop.balances() == {"ann": (2, "129.00"), "bob": (1, "15.50")}
    assert shop.cassandra.cql("select order_id, country, paid from shop.order_status where customer_id = 'ann'") == [
        {"order_id": 1001, "country": "DE", "paid": Decimal("59.90")},
        {"order_id": 1002, "country": "DE", "paid": Decimal("120.00")},
    ]
    stored = str([rest.sql(f"select * from {table}") for table in ("store.orders", "billing.payments")])
    assert "kettle" in stored and not any(private in stored for private in ("example.com", "Main Street", "41111111"))

    shop.billing.sql("insert into payments values (4, 1002, 129.00, null)")
    shop.orders.update_one({"_id": 1003}, {"$set": {"status": "cancelled"}})
    shop.wait_for_balances(ann=(2, "0.00"))

    shop.billing.sql("insert into payments values (5, 1004, 0.10, null)")
    shop.orders.insert_one({"_id": 1004, "customer": {"id": "cy"}, "status": "placed", "total": "free"})
    (letter,) = wait_for("a dead letter", Connector(shop.stele, "store").dead_letters)
    assert "total" in letter["reason"]
    shop.orders.update_one({"_id": 1004}, {"$set": {"total": Decimal128("0.30")}})
    shop.wait_for_balances(ann=(2, "0.00"), cy=(1, "0.20"))

    shop.cassandra.kill()
    shop.orders.delete_one({"_id": 1001})
    shop.billing.sql("delete from payments where id = 3")
    wait_for("a run", lambda: rest.sql("select orders from shop.balances where due = 20") == [[1]])
    Connector(shop.stele, "shop.balances.cassandra", "export").wait_for_state("failing")
    shop.stele.process.kill()
    shop.orders.update_one({"_id": 1004}, {"$set": {"customer.id": "dee"}})
    shop.stele.process.start()
    shop.cassandra.start()
    shop.wait_for_balances(ann=(1, "20.00"), dee=(1, "0.20"))
