"""The seed classes of dbt-tests-adapter."""

from pathlib import Path

import pytest
from dbt.tests.adapter.simple_seed import test_seed, test_seed_type_override

pytestmark = pytest.mark.long


class TestBasicSeedTests(test_seed.BaseBasicSeedTests):
    pass


class TestSeedConfigFullRefreshOn(test_seed.BaseSeedConfigFullRefreshOn):
    pass


class TestSeedConfigFullRefreshOff(test_seed.BaseSeedConfigFullRefreshOff):
    pass


class TestSeedCustomSchema(test_seed.BaseSeedCustomSchema):
    pass


class TestSeedWithUniqueDelimiter(test_seed.BaseSeedWithUniqueDelimiter):
    pass


class TestSeedWithWrongDelimiter(test_seed.BaseSeedWithWrongDelimiter):
    pass


class TestSeedWithEmptyDelimiter(test_seed.BaseSeedWithEmptyDelimiter):
    pass


class TestSimpleSeedEnabledViaConfig(test_seed.BaseSimpleSeedEnabledViaConfig):
    pass


class TestSeedParsing(test_seed.BaseSeedParsing):
    pass


class TestEmptySeed(test_seed.BaseTestEmptySeed):
    pass


class TestSeedSpecificFormats(test_seed.BaseSeedSpecificFormats):
    @pytest.fixture(scope="class")
    def test_data_dir(self, tmp_path_factory):
        return tmp_path_factory.mktemp("seed") / "data"


class TestSimpleSeedWithBOM(test_seed.BaseSimpleSeedWithBOM):
    @pytest.fixture(scope="class")
    def project(self, project):
        project.test_dir = Path(test_seed.__file__).parent
        return project


class TestSimpleSeedColumnOverride(test_seed_type_override.BaseSimpleSeedColumnOverride):
    pass
