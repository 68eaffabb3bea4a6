"""The examples of the admin guide, and a derived table over a table of the Bigtable API."""

import pytest
from admin_support import Instance
from google.api_core.exceptions import FailedPrecondition
from harness.rest import wait_for
from support.docs import blocks, run_examples
from support.servers import Stele

PAGE = "guides/bigtable-clients.md"
TABLE = "bt_my_shop_eu.user_profiles"


def test_the_table_of_the_guide_is_queried_restored_and_feeds_a_derived_table(
    stele: Stele,
) -> None:
    def wait_for_cities(**expected: int) -> None:
        wait_for(
            str(expected),
            lambda: (
                dict(stele.rest.sql("select city, users from shop.cities")) == expected
            ),
        )

    run_examples(stele, PAGE, "Create a table")
    assert "London" in run_examples(stele, PAGE, "Query with SQL")
    assert "London" in run_examples(stele, PAGE, "Backups")
    stele.apply(
        {"derived/shop_cities.yaml": dict(blocks(PAGE, "Query with SQL"))["yaml"]}
    )
    wait_for_cities(London=1)

    instance = Instance(stele)
    instance.modify(TABLE, {"id": "visits", "create": {}})
    for key in b"ada", b"zoe":
        instance.write(TABLE, key, b"Oslo", "profile", b"city")
    wait_for_cities(Oslo=2)
    instance.admin.drop_row_range(
        {"name": instance.path(TABLE), "row_key_prefix": b"z"}
    )
    wait_for_cities(Oslo=1)
    with pytest.raises(FailedPrecondition, match="is read by shop"):
        instance.modify(TABLE, {"id": "profile", "drop": True})
