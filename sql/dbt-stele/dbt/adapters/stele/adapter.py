"""The adapter class, with the methods that Stele's macros call."""

import threading
from collections.abc import Sequence
from dataclasses import dataclass
from multiprocessing.context import SpawnContext
from typing import Any, ClassVar
from uuid import uuid4

from dbt.adapters.base import ConstraintSupport, available
from dbt.adapters.contracts.connection import AdapterResponse
from dbt.adapters.events.logging import AdapterLogger
from dbt.adapters.postgres.impl import PostgresAdapter, PostgresConfig
from dbt_common.clients.agate_helper import empty_table
from dbt_common.contracts.constraints import ConstraintType
from dbt_common.exceptions import DbtDatabaseError, DbtRuntimeError
from psycopg2.errors import FeatureNotSupported

from . import hooks, models
from .connections import SteleConnectionManager
from .relation import SteleRelation, dataset_name, stele_name

logger = AdapterLogger("Stele")
# A value takes at least two bytes, so an INSERT of this size stays below Stele's limit of 200,000 values.
INSERT_BYTES = 256 * 1024


@dataclass
class SteleConfig(PostgresConfig):
    maintained: bool | None = None
    options: dict[str, Any] | None = None


class Node(threading.local):
    """The staging relations of the node that this thread runs, and whether its Jinja has read data."""

    def __init__(self) -> None:
        self.relations: list[SteleRelation] = []
        self.has_read_data = False


class SteleAdapter(PostgresAdapter):
    ConnectionManager = SteleConnectionManager
    Relation = SteleRelation
    AdapterSpecificConfigs = SteleConfig

    CONSTRAINT_SUPPORT: ClassVar[dict[ConstraintType, ConstraintSupport]] = {
        ConstraintType.not_null: ConstraintSupport.ENFORCED,
        ConstraintType.primary_key: ConstraintSupport.ENFORCED,
        ConstraintType.check: ConstraintSupport.NOT_SUPPORTED,
        ConstraintType.unique: ConstraintSupport.NOT_SUPPORTED,
        ConstraintType.foreign_key: ConstraintSupport.NOT_SUPPORTED,
    }

    def __init__(self, config: Any, mp_context: SpawnContext) -> None:
        super().__init__(config, mp_context)
        self._node = Node()

    def execute(self, sql: str, auto_begin: bool = False, fetch: bool = False, limit: int | None = None) -> Any:
        self._node.has_read_data |= fetch and models.reads_data(sql)
        sql, warnings = hooks.without_skipped(sql)
        for warning in warnings:
            logger.warning(warning)
        if warnings and not sql:
            return AdapterResponse(_message="SKIPPED"), empty_table()
        return super().execute(sql, auto_begin, fetch, limit)

    def get_relation(self, database: str, schema: str, identifier: str) -> Any:
        return super().get_relation(database, dataset_name(schema), stele_name(identifier))

    @available
    def recache(self, relation: SteleRelation) -> None:
        """Updates a cached relation. Dropping and adding it would also remove its readers from the cache."""
        with self.cache.lock:
            if cached := self.cache.relations.get((relation.database.lower(), relation.schema, relation.identifier)):
                cached.inner = relation

    @available
    def staging_relation(self, base: SteleRelation, kind: str = "table") -> Any:
        """A new name beside `base`. The adapter drops the relation when its node ends, unless that has renamed it."""
        relation = base.incorporate(type=kind, path={"identifier": f"{base.identifier[:30]}__dbt_tmp_{uuid4().hex[:12]}"})
        self._node.relations.append(relation)
        return relation

    def release_connection(self) -> None:
        while self._node.relations:
            relation = self._node.relations.pop()
            try:
                self.execute(f"drop {relation.type.replace('_', ' ')} if exists {relation} purge")
            except DbtRuntimeError as error:
                logger.warning(f"the staging relation {relation} remains, so drop it: {error}")
        self._node.has_read_data = False
        super().release_connection()

    @available
    def execute_if_supported(self, sql: str) -> str | None:
        """Returns the server's message if it lacks a feature for the statement. Other errors are raised, and notices are logged."""
        notices = self.connections.get_thread_connection().handle.notices
        notices.clear()
        try:
            self.execute(sql)
        except DbtDatabaseError as error:
            if not isinstance(error.__cause__, FeatureNotSupported):
                raise
            return str(error.msg)
        for notice in notices:
            (logger.warning if "is not current" in notice else logger.info)(notice.strip())
        return None

    @available
    def maintenance_warnings(self, model: models.Model) -> list[str]:
        """Call it before the model's own statements."""
        return models.maintenance_warnings(model, self._node.has_read_data)

    @available
    def log_warning(self, message: str) -> None:
        """Unlike `exceptions.warn`, it does not fail a run with `--warn-error`."""
        logger.warning(message)

    @available
    def type_changes(self, old: Sequence[models.Column], new: Sequence[models.Column]) -> list[str] | None:
        changes = models.type_changes(old, new)
        return None if changes is None else [f"alter {self.quote(name)} type {kind}" for name, kind in changes]

    @available
    def insert_rows(self, relation: SteleRelation, columns: str, rows: Sequence[Sequence[object]]) -> None:
        cursor = self.connections.get_thread_connection().handle.cursor()
        values = bytearray()
        for number, row in enumerate(rows, 1):
            values += cursor.mogrify(",%s", [tuple(row)])
            if len(values) >= INSERT_BYTES or number == len(rows):
                self.add_query(f"insert into {relation} ({columns}) values {values[1:].decode()}", abridge_sql_log=True)
                values.clear()

    @available
    def plain_table_reason(self, model: models.Model) -> str | None:
        return models.plain_table_reason(model)

    @available
    def view_options(self, model: models.Model) -> str:
        return models.view_options(model)

    @available
    def columns_option(self, model: models.Model, comments: dict[str, str]) -> str:
        return models.columns_option(model, comments)
