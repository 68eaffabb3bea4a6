"""Servers for the catalog tests. They list all tables, so they share no database with other tests."""

from collections.abc import Iterator
from dataclasses import replace

import psycopg
import pytest
from catalog_twins import DDL, PROJECT, Twins
from support import servers
from support.postgres import Postgres


@pytest.fixture(scope="session")
def shop(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Stele]:
    with servers.up(binary, tmp_path_factory.mktemp("catalog")) as server:
        server.apply(PROJECT)
        yield server


@pytest.fixture(scope="session")
def twins(shop: servers.Stele, postgres: Postgres) -> Twins:
    with psycopg.connect(postgres.url, autocommit=True) as connection:
        connection.execute("create role stele superuser login")
        connection.execute("create database stele owner stele template template0 locale 'C'")
    twin = replace(postgres, user="stele", database="stele")
    with psycopg.connect(twin.url) as connection:
        connection.execute(DDL)
    return Twins(shop.pg, twin)
