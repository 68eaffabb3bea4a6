"""The basic, concurrency and unit test classes of dbt-tests-adapter."""

import pytest
from dbt.tests.adapter.basic import (
    test_adapter_methods,
    test_base,
    test_empty,
    test_ephemeral,
    test_generic_tests,
    test_incremental,
    test_singular_tests,
    test_singular_tests_ephemeral,
    test_snapshot_check_cols,
    test_snapshot_timestamp,
    test_table_materialization,
    test_validate_connection,
)
from dbt.tests.adapter.concurrency import test_concurrency
from dbt.tests.adapter.unit_testing import (
    test_case_insensitivity,
    test_invalid_input,
    test_quoted_reserved_word_column_names,
    test_types,
)
from dbt.tests.util import check_relation_types

pytestmark = pytest.mark.long


class TestAdapterMethod(test_adapter_methods.BaseAdapterMethod):
    pass


class TestEmpty(test_empty.BaseEmpty):
    pass


class TestEphemeral(test_ephemeral.BaseEphemeral):
    pass


class TestGenericTests(test_generic_tests.BaseGenericTests):
    pass


class TestIncremental(test_incremental.BaseIncremental):
    pass


class TestIncrementalNotSchemaChange(test_incremental.BaseIncrementalNotSchemaChange):
    pass


class TestIncrementalBadStrategy(test_incremental.BaseIncrementalBadStrategy):
    pass


class TestSingularTests(test_singular_tests.BaseSingularTests):
    pass


class TestSingularTestsEphemeral(test_singular_tests_ephemeral.BaseSingularTestsEphemeral):
    pass


class TestSnapshotCheckCols(test_snapshot_check_cols.BaseSnapshotCheckCols):
    pass


class TestSnapshotTimestamp(test_snapshot_timestamp.BaseSnapshotTimestamp):
    pass


class TestTableMaterialization(test_table_materialization.BaseTableMaterialization):
    pass


class TestValidateConnection(test_validate_connection.BaseValidateConnection):
    pass


class TestConcurrency(test_concurrency.BaseConcurrency):
    pass


class TestUnitTestCaseInsensivity(test_case_insensitivity.BaseUnitTestCaseInsensivity):
    pass


class TestUnitTestInvalidInput(test_invalid_input.BaseUnitTestInvalidInput):
    pass


class TestUnitTestQuotedReservedWordColumnNames(test_quoted_reserved_word_column_names.BaseUnitTestQuotedReservedWordColumnNames):
    pass


class TestUnitTestingTypes(test_types.BaseUnitTestingTypes):
    pass


class TestUnitTestingVarcharFixtureNoTruncation(test_types.BaseUnitTestingVarcharFixtureNoTruncation):
    pass


class TestSimpleMaterializations(test_base.BaseSimpleMaterializations):
    @pytest.fixture(autouse=True)
    def models_are_materialized_views(self, monkeypatch):
        def check(adapter, types):
            models = {name: "materialized_view" for name, kind in types.items() if kind == "table" and name != "base"}
            check_relation_types(adapter, types | models)

        monkeypatch.setattr(test_base, "check_relation_types", check)
