"""Types and character sets: the snapshot and the binary log give the same values as the server."""

import base64
import random
import struct

import pytest
from kit.sources import deploy
from kit.workload import SEED
from support import LONG

TABLE = {"from": "t", "key": [{"id": "int64"}]}
INTEGER_BITS = {"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "bigint": 64}


def labels(count):
    return ", ".join(f"'v{n}'" for n in range(count))


def unchanged(kind, *texts):
    return [(kind, f"'{text}'", text) for text in texts]


# The type, a SQL expression, and the JSON of the stored value.
VALUES = [
    *((kind, n, n) for kind, bits in INTEGER_BITS.items() for n in [-(2 ** (bits - 1)), 2 ** (bits - 1) - 1]),
    *((f"{kind} unsigned", 2**bits - 1, 2**bits - 1) for kind, bits in INTEGER_BITS.items()),
    *((f"bit({bits})", 2**bits - 2, 2**bits - 2) for bits in [1, 9, 64]),
    *(("year", n, n) for n in [0, 1901, 2155]),
    *(("float", n, n) for n in [0.1, 16777215.0, -3.4e38]),
    *(("double", n, n) for n in [0.30000000000000004, 5e-324, -1.7976931348623157e308]),
    ("bool", 2, 2),
    ("decimal(12,2)", -19.5, -19.5),
    ("decimal(4,4)", -0.0001, -0.0001),
    ("decimal(38,0)", 10**38 - 1, 10**38 - 1),
    ("decimal(10,2) zerofill", 1.5, 1.5),
    ("decimal(50,2) zerofill", 0.5, "0.50"),
    *unchanged("decimal(65,30)", f"-{'9' * 35}.{'0' * 29}1", f"0.{'0' * 30}"),
    *unchanged("date", "0001-01-01", "9999-12-31"),
    ("datetime", "'1000-01-01 01:02:03'", "1000-01-01T01:02:03Z"),
    ("datetime(3)", "'1969-12-31 23:59:59.999'", "1969-12-31T23:59:59.999Z"),
    ("datetime(6)", "'9999-12-31 23:59:59.999999'", "9999-12-31T23:59:59.999999Z"),
    ("timestamp null", "'1970-01-01 05:30:01'", "1970-01-01T00:00:01Z"),
    ("timestamp(6) null", "'2038-01-19 08:44:07.000001'", "2038-01-19T03:14:07.000001Z"),
    ("time", "'-838:59:59'", "PT-838H-59M-59S"),
    *((f"time({n})", f"'-00:00:00.{'1' * n}'", f"PT-0.{'1' * n}S") for n in range(1, 7)),
    ("time(2)", "'100:01:02.03'", "PT100H1M2.03S"),
    ("char(255)", "' é😀  '", " é😀"),
    ("char(4) charset utf16", "'a😀 '", "a😀"),
    *unchanged("varchar(300)", "", "😀 " * 100),
    *(row for kind in ["varchar(9) charset latin1", "tinytext", "text", "mediumtext", "longtext"] for row in unchanged(kind, "€ é ")),
    ("binary(3)", "x'ff'", "/wAA"),
    ("binary(3)", "x'ff2020'", "/yAg"),
    ("varbinary(3)", "x'ff00'", "/wA="),
    ("longblob", "x'00ff'", "AP8="),
    *unchanged("enum('2', '1', '😀')", "1", "😀"),
    *unchanged("enum('a', 'é') charset latin1", "é"),
    *unchanged(f"enum({labels(300)})", "v299"),
    ("enum('a')", "'invalid'", ""),
    *unchanged(f"set({labels(64)})", "", "v0,v63"),
    *unchanged("set('a', 'é') charset ucs2", "a,é"),
    ("json", """'{"a": [1, null, "é"]}'""", {"a": [1, None, "é"]}),
    ("point", "point(1, 2)", base64.b64encode(struct.pack("<IBIdd", 0, 1, 1, 1, 2)).decode()),
]
OWN_VALUES = {
    "mysql": [("vector(2)", "to_vector('[1, 2]')", base64.b64encode(struct.pack("<ff", 1, 2)).decode())],
    "mariadb": [
        *unchanged("uuid", "123e4567-e89b-12d3-a456-426614174000", "01890a5d-ac96-774b-bcce-b302099a0000"),
        *unchanged("inet6", "2001:db8::", "::ffff:192.0.2.1"),
        *unchanged("inet4", "192.0.2.0"),
        *unchanged("text compressed", "", "short", "long" * 500),
        *unchanged("varchar(255) compressed charset latin1", "é" * 255),
    ],
}


def both_paths(source, db, columns="*"):
    """Yields the rows without their keys, from the snapshot and then from the log."""
    for _ in range(2):
        yield [list(row.values())[1:] for row in source.rows("t", columns)]
        db.sql("set sql_mode = 'allow_invalid_dates'; update t set id = id + 10000")
    assert source.status()["snapshots"] == 1
    # A verification compares the bytes of the log's rows with those of a snapshot.
    assert not LONG or source.verify("--dry-run")[0] == 0


def test_extremes_of_every_type(stele, db, set_global):
    lacks_vector = db.server.version < (9,)
    set_global(time_zone="+05:30", sql_mode="ansi,pad_char_to_full_length,no_backslash_escapes", sql_select_limit=1)
    own = [] if lacks_vector else OWN_VALUES[db.server.flavour]
    kinds, expressions, expected = zip(*VALUES, *own, strict=True)
    db.sql(f"create table t (id int primary key, {', '.join(f'c{n} {kind}' for n, kind in enumerate(kinds))})")
    db.sql(f"insert into t values (1, {', '.join(map(str, expressions))}); insert into t (id) values (2)")
    for values, nulls in both_paths(deploy(stele, db.name, db.url, [TABLE]), db):
        assert [row for row in zip(kinds, values, expected, strict=True) if row[1] != row[2]] == []
        assert nulls == [None] * len(kinds)


@pytest.mark.parametrize("server", ["mariadb"], indirect=True)
def test_inet6_has_the_text_of_the_server(stele, db):
    addresses = [":".join(group if n >> at & 1 else "0" for at in range(8)) for group in ["102", "ffff"] for n in range(256)]
    db.sql(f"create table t (id int primary key, a inet6); insert into t values {', '.join(map(str, enumerate(addresses)))}")
    for rows in both_paths(deploy(stele, db.name, db.url, [TABLE]), db):
        assert rows == [[row["a"]] for row in db.sql("select a from t order by id")]


@pytest.mark.long
def test_invalid_dates_and_text_become_strings_or_dead_letters(stele, db):
    db.sql("create table t (id int primary key, d date, dt datetime(2), ts timestamp null, typed date, v text charset cp1251)")
    db.sql("""set sql_mode = 'allow_invalid_dates'; insert into t (id, d, dt, ts) values (1, 0, '2026-02-31 01:02:03.04', 0);
        insert into t (id, typed) values (2, 0), (3, '2026-02-31'); insert into t (id, v) values (4, x'98')""")
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": dict.fromkeys(["d", "dt", "ts"], "string")}])
    for passes, rows in enumerate(both_paths(source, db, "id, d, dt, ts"), 1):
        assert rows == [["0000-00-00", "2026-02-31 01:02:03.040000", "0000-00-00 00:00:00"]]
        assert len(source.dead_letters()) == 3 * passes


@pytest.mark.long
def test_every_character_of_every_character_set(stele, db):
    names = [row["Charset"] for row in db.sql("show character set") if row["Charset"] != "binary"]
    text = "".join(map(chr, [*range(0xD800), *range(0xE000, 0x10010), 0x1F600, 0x10FFFF]))
    db.sql(f"create table t (id int primary key, {', '.join(f'c_{name} mediumtext charset {name}' for name in names)})")
    converted = ", ".join(f"convert(@text using {name})" for name in names)
    db.sql(f"set sql_mode = '', @text = _utf8mb4 x'{text.encode().hex()}'; insert into t values (1, {converted})")
    _, *expected = db.sql("select * from t")[0].values()
    for (values,) in both_paths(deploy(stele, db.name, db.url, [TABLE]), db):
        for name, found, wanted in zip(names, values, expected, strict=True):
            assert [(name, a, b) for a, b in zip(found, wanted, strict=True) if a != b] == []


@pytest.mark.long
def test_generated_invisible_and_index_columns(stele, db):
    indexes = "unique (j)" if db.server.is_mariadb else "index ((n * 2)), index ((cast(j as unsigned array)))"
    db.sql(f"""create table t (id int not null unique, n int invisible, j json, v int as (n + 1) virtual, s int as (n + 2) stored,
        {indexes}); insert into t (id, n, j) values (1, 5, '[1, 2]')""")
    assert list(both_paths(deploy(stele, db.name, db.url, [TABLE]), db)) == [[[5, [1, 2], 6, 7]]] * 2


@pytest.mark.long
def test_json_text_and_partial_updates(stele, db):
    rng = random.Random(SEED)
    doubles = [f"{digits}e{exponent}" for exponent in range(-25, 25) for digits in [1, -1 - rng.random()]]
    scalars = [*doubles, "0e0", "-0e0", "1e15 + 0.25", "1.50", "-32769", "65536", "18446744073709551615", "true", "null", r"'\"\\\n\Z/é😀'"]
    scalars += ["date '2026-01-02'", "time '-101:02:03.4'", "timestamp '2026-01-02 03:04:05'"]
    scalars += [] if db.server.is_mariadb else ["cast(repeat('b', 114) as binary)"]
    db.sql("create table t (id int primary key, other json, j json)")
    for key, padding in enumerate([10, 70_000]):
        document = f"json_object('list', json_array({', '.join(scalars)}), 'a \"b', json_object('x', 1), 'pad', repeat('p', {padding}))"
        db.sql(f"insert into t values ({key}, '[1]', {document})")
    source = deploy(stele, db.name, db.url, [TABLE])
    columns = "id, concat(j, '') as j"
    copied, streamed = both_paths(source, db, columns)
    assert len(copied) == 2
    assert [(a, b) for a, b in zip(str(copied).split(","), str(streamed).split(","), strict=True) if a != b] == []
    partial = "" if db.server.is_mariadb else "set binlog_row_value_options = partial_json; "
    for change in [
        """json_set(j, '$.list[1]', 'longer than before', '$.new', json_array(1), '$.list[999]', 2.50, '$."a \\\\"b".x', 2)""",
        "json_remove(j, '$.list[0]', '$.list[last]', '$.new')",
        "json_replace(j, '$.list[last-1]', 7, '$.list[2][0]', 8)",
        "json_set(j, '$.list[3][1]', 9, '$.list[last-999]', 10)",
    ]:
        db.sql(f"{partial}update t set j = {change}, other = json_replace(other, '$.x', 1)")
    patched = source.rows("t", columns)
    source.request("resnapshot")
    source.wait_until("a snapshot", lambda status: status["snapshots"] == 2)
    assert source.rows("t", columns) == patched
