"""The keys of a profile, and connections in autocommit mode."""

from dataclasses import dataclass
from typing import Any

from dbt.adapters.postgres import PostgresConnectionManager, PostgresCredentials
from psycopg2 import InterfaceError

# Stele stores each of these PostgreSQL types as a wider one, which a source may report. A contract accepts either. Both are OIDs.
STORED_TYPES = {21: 20, 23: 20, 700: 701, 1042: 25, 1043: 25, 114: 3802, 1114: 1184, 1005: 1016, 1007: 1016, 1021: 1022, 1115: 1185}


class TargetType(str):
    """The value of `target.type`. It also equals `postgres`, so that projects and packages choose their SQL for PostgreSQL."""

    def __eq__(self, other: object) -> bool:
        return other in (str(self), "postgres")

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__


@dataclass(kw_only=True)
class SteleCredentials(PostgresCredentials):
    port: int = 5432
    user: str = "stele"
    password: str = ""
    database: str = "stele"

    def __post_init__(self) -> None:
        # Stele cannot roll DDL back.
        self.autocommit = True

    @property
    def type(self) -> str:
        return TargetType("stele")


class SteleConnectionManager(PostgresConnectionManager):
    TYPE = "stele"

    def cancel(self, connection: Any) -> None:
        """Sends a cancel request, which any gateway accepts."""
        try:
            connection.handle.cancel()
        except InterfaceError:
            if not connection.handle.closed:
                raise

    @classmethod
    def data_type_code_to_name(cls, type_code: int) -> str:
        return str(super().data_type_code_to_name(STORED_TYPES.get(type_code, type_code)))
