"""The dbt adapter for Stele. It extends dbt-postgres, whose macros apply unless `dbt.include.stele` overrides them."""

from dbt.adapters.base import AdapterPlugin
from dbt.include.stele import PACKAGE_PATH

from .adapter import SteleAdapter
from .connections import SteleCredentials

Plugin = AdapterPlugin(adapter=SteleAdapter, credentials=SteleCredentials, include_path=PACKAGE_PATH, dependencies=["postgres"])
