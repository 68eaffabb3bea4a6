"""Relation names, with the characters that Stele accepts."""

import re
from dataclasses import dataclass, replace

from dbt.adapters.postgres import PostgresRelation


def stele_name(name: str | None) -> str | None:
    """Lower case letters, digits and `_`, without a leading digit. dbt reports two models that get the same name."""
    return name and re.sub(r"[^a-z0-9_]|^(?=[0-9])", "_", name.strip('"').lower())


def dataset_name(schema: str | None) -> str | None:
    """Stele reserves `__` in a dataset's name for environments."""
    name = stele_name(schema)
    return name and re.sub(r"__+", "_", name).rstrip("_")


@dataclass(frozen=True, eq=False, repr=False)
class SteleRelation(PostgresRelation):
    def __post_init__(self) -> None:
        if not self.is_cte:
            object.__setattr__(self, "path", replace(self.path, schema=dataset_name(self.schema), identifier=stele_name(self.identifier)))
        super().__post_init__()
