"""Random DDL and DML have the same rows, command tags and SQLSTATEs as in PostgreSQL."""

import os
from random import Random

import pytest
from dml_statements import Statements, tables_of
from support import LONG
from wire_tables import Twins, connect, outcome

SEEDS, STEPS = 30 if LONG else 2, 50
FIRST_SEED = int(os.environ.get("STELE_TEST_SEED", "0"))


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_random_statements(twins: Twins, seed: int) -> None:
    random, history = Random(seed), []
    with connect(twins.postgres, prepare_threshold=None) as postgres, connect(twins.stele.pg, prepare_threshold=None) as stele:

        def compare(statement: str) -> None:
            expected = outcome(postgres, statement)
            assert outcome(stele, statement) == expected, ";\n".join([*history, statement])

        compare(f"create schema random{seed}; set search_path = random{seed}")
        for _ in range(STEPS):
            statements = Statements(random, tables_of(postgres))
            for statement in statements.step():
                compare(statement)
                history.append(statement)
            compare(f"select * from {statements.table}")
        for table in tables_of(postgres):
            compare(f"select * from {table}")
        compare(f"drop schema random{seed} cascade")
