"""Prints all that SQLAlchemy 1.4 or 2 reflects of the schema `shop`. Usage: reflect.py URL"""

import sys

import sqlalchemy

DETAILS = ["columns", "pk_constraint", "foreign_keys", "indexes", "unique_constraints", "check_constraints", "table_comment"]


def reflect(url: str) -> list[str]:
    engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.pool.NullPool)
    inspector = sqlalchemy.inspect(engine)
    tables, views = (sorted(inspector.get_table_names("shop")), inspector.get_view_names("shop"))
    facts: list[object] = [inspector.default_schema_name, sorted(set(inspector.get_schema_names()) - {"system"}), tables, views]
    facts += [inspector.get_table_names(), inspector.get_sequence_names("shop")]
    facts += [inspector.has_table("orders", "shop"), inspector.has_table("orders"), inspector.has_table("missing", "shop")]
    facts += [getattr(inspector, f"get_{detail}")(name, schema="shop") for name in tables + views for detail in DETAILS]
    facts.append("shop.orders" in inspector.get_view_definition("paid", "shop"))
    metadata = sqlalchemy.MetaData()
    metadata.reflect(engine, schema="shop", views=True)
    return [repr(fact) for fact in [*facts, *metadata.sorted_tables]]


if __name__ == "__main__":
    print("\n".join(reflect(sys.argv[1])))
