"""DML and DDL through Flight SQL."""

from typing import Any

import pytest
from adbc_driver_manager import Error
from flight_clients import rows


def test_each_statement_runs_once(adbc: Any) -> None:
    with adbc.cursor() as cursor:
        cursor.execute("create table counters (id int primary key, n int)")
        cursor.executemany("insert into counters values (?, ?)", [(1, 5), (2, None)])
        assert cursor.rowcount == 2
        cursor.execute("update counters set n = n + ? where id = ?", (1, 1))
        assert cursor.rowcount == 1
        with pytest.raises(Error, match="duplicate key"):
            cursor.executemany("insert into counters values (?)", [(3,), (1,)])
    update = "update counters set n = n + 1 where id = ? returning id, n * 2"
    assert rows(adbc, update, 1) == [(1, 14)]
    assert rows(adbc, "select * from counters order by id") == [(1, 7), (2, None)]
    assert rows(adbc, "drop table counters") == []
    with pytest.raises(Error, match="no table"):
        rows(adbc, "select * from counters")
