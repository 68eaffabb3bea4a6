"""The harness of all Python tests, benchmarks and scripts.

- `server` starts and stops any program. `processes` does so for Stele, and `postgres` for PostgreSQL.
- `rest` is a client, `derived` deploys and awaits derived tables, and `data` generates tables and projects.
- `timing` sets the leases and expiries of a test's processes.
- `browser` and `proxy` drive the console.

Only `browser` and `timing` need more than the standard library.
"""
