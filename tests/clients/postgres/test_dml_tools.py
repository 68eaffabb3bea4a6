"""pandas, SQLAlchemy and pg_dump create and fill tables with their default options."""

from datetime import date
from decimal import Decimal

import pandas as pd
import pytest
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from support.postgres import Postgres, postgres_program
from support.programs import run
from wire_tables import Twins, outcome, psql

DRIVERS = ["psycopg", "psycopg2"]
DUMPED = r"""
create schema dumped;
create table dumped.song (title varchar(20) not null, id int primary key, price numeric(10,2) default 0.99, made date);
create table dumped.entry (list int, song int, constraint pk_entry primary key (list, song));
create table dumped.log (line text);
create index entry_song on dumped.entry (song);
create view dumped.cheap as select title from dumped.song where price < 1;
comment on table dumped.song is 'it''s';
insert into dumped.song values (E'a\tb\\é', 1, default, '2026-01-31'), ('', 2, null, null);
insert into dumped.entry values (1, 1), (1, 2);
insert into dumped.log values ('x'), ('x'), (null);
"""


class Base(DeclarativeBase):
    pass


class Product(Base):
    __tablename__ = "orm_products"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(sa.String(30), index=True)
    price: Mapped[Decimal | None] = mapped_column(sa.Numeric(8, 2))
    stock: Mapped[int] = mapped_column(server_default="0")


def engine_of(server: Postgres, driver: str) -> sa.Engine:
    return sa.create_engine(server.url.replace("postgresql:", f"postgresql+{driver}:"), poolclass=sa.NullPool)


@pytest.mark.parametrize("driver", DRIVERS)
def test_pandas_to_sql(twins: Twins, driver: str) -> None:
    times = pd.to_datetime(["2026-01-31 10:00", None], utc=True)
    frame = pd.DataFrame({"n": [1, 2], "x": [0.5, None], "Full Name": ["é", None], "ok": [True, False], "at": times, "day": date(2026, 1, 1)})

    def scenario(server: Postgres) -> object:
        engine, seen = engine_of(server, driver), []
        for mode, method in [("fail", None), ("append", "multi"), ("delete_rows", None), ("replace", None)]:
            seen.append(frame.to_sql(f"frame_{driver}", engine, if_exists=mode, method=method))
            seen.append(pd.read_sql_table(f"frame_{driver}", engine).to_csv())
        return seen

    twins.same(scenario)


@pytest.mark.parametrize("driver", DRIVERS)
def test_sqlalchemy_create_all_and_a_session(twins: Twins, driver: str) -> None:
    def scenario(server: Postgres) -> object:
        engine = engine_of(server, driver)
        for _ in range(2):
            Base.metadata.create_all(engine)
        with Session(engine) as session:
            session.add_all([Product(name="tea", price=Decimal("4.50")), Product(name="mate"), Product(name="chai")])
            session.scalars(sa.select(Product).filter_by(name="tea")).one().stock += 2
            session.delete(session.get(Product, 2))
            session.commit()
            session.execute(sa.update(Product).values(stock=Product.stock + 100))
            session.rollback()
            rows = session.execute(sa.select(Product.__table__).order_by(Product.id)).all()
        Base.metadata.drop_all(engine)
        return rows

    twins.same(scenario)


def test_a_plain_dump_of_postgres_restores(twins: Twins) -> None:
    psql(twins.postgres, DUMPED)
    psql(twins.stele.pg, "\\set ON_ERROR_STOP on\n" + run(postgres_program("pg_dump"), twins.postgres.url, "--schema=dumped"))
    checks = ["insert into dumped.entry values (1, 1)", *(f"table dumped.{name}" for name in ["song", "entry", "log", "cheap"])]
    twins.same_in_session(lambda db: [outcome(db, statement) for statement in checks])
