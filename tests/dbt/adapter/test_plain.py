"""The classes of dbt-tests-adapter for incremental models that dbt itself updates, and for stored test failures."""

import pytest
from dbt.tests.adapter.incremental import (
    test_incremental_merge_exclude_columns,
    test_incremental_microbatch,
    test_incremental_on_schema_change,
)
from dbt.tests.adapter.store_test_failures_tests import basic

pytestmark = pytest.mark.long


class TestStoreTestFailuresAsInteractions(basic.StoreTestFailuresAsInteractions):
    pass


class PlainTables:
    @pytest.fixture(scope="class")
    def project_config_update(self):
        return {"models": {"+maintained": False}}


class TestMicrobatch(PlainTables, test_incremental_microbatch.BaseMicrobatch):
    pass


class TestMergeExcludeColumns(PlainTables, test_incremental_merge_exclude_columns.BaseMergeExcludeColumns):
    pass


class TestIncrementalOnSchemaChange(PlainTables, test_incremental_on_schema_change.BaseIncrementalOnSchemaChange):
    pass
