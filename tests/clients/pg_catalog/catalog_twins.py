"""The same tables for Stele and for PostgreSQL."""

from collections.abc import Callable
from dataclasses import dataclass
from difflib import unified_diff
from pprint import pformat
from typing import TypeVar

from support.postgres import Postgres

Result = TypeVar("Result")

PROJECT = {
    "sources/orders.yaml": """
name: shop.orders
description: One row for each order
key: [region: string, id: int64]
columns:
  total: {type: "decimal(12,2)", description: "Gross, in the buyer's currency"}
  weight: float64
  paid: bool
  placed: timestamp
  due: date
  receipt: bytes
  details: json
  token: uuid
  delay: interval
  labels: list<string>
  scores: list<float64>
""",
    "sources/order.yaml": "{name: shop.order, key: [user: string], columns: {Mixed Case: int64}}",
    "sources/staff.yaml": "{name: hr.staff, key: [id: int64], columns: {name: string}}",
    "derived/paid.yaml": "{name: shop.paid, kind: view, sql: 'select id, total from shop.orders where paid'}",
}

DDL = """
create schema shop;
create schema hr;
create table shop.orders (
    region text, id bigint, total numeric(12, 2), weight float8, paid boolean, placed timestamptz, due date, receipt bytea,
    details jsonb, token uuid, delay interval, labels text[], scores float8[], attrs jsonb, primary key (region, id));
comment on table shop.orders is 'One row for each order';
comment on column shop.orders.total is 'Gross, in the buyer''s currency';
create table shop."order" ("user" text primary key, "Mixed Case" bigint, attrs jsonb);
create table hr.staff (id bigint primary key, name text, attrs jsonb);
create view shop.paid as select id, total from shop.orders where paid;
"""


@dataclass(frozen=True)
class Twins:
    """Two servers with equal tables, user names and database names."""

    stele: Postgres
    postgres: Postgres

    def same(self, observe: Callable[[Postgres], Result]) -> Result:
        """Asserts that both servers give one result, and returns it."""
        expected, actual = observe(self.postgres), observe(self.stele)
        lines = [pformat(result, width=1000).splitlines() for result in (expected, actual)]
        assert actual == expected, "\n".join(unified_diff(lines[0], lines[1], "PostgreSQL", "Stele", n=1))
        return expected
