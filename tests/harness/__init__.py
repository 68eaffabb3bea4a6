"""The harness of all Python tests, benchmarks and scripts.

- `server` starts and stops any program. `processes` does so for Stele, and `postgres` for PostgreSQL.
- `rest` is a client, `derived` deploys and awaits derived tables, and `data` generates tables and projects.
- `browser` and `proxy` drive the console. Only `browser` needs more than the standard library.
"""
