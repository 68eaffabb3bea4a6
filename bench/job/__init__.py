"""The parts of whole_job.py.

- `rates`, `sustained`, `puts`, `idle` and `gateways` are the parts. Each has `DEFAULTS`, `add_options` and `run`.
- `events` renders NDJSON, `writer` posts it, and `probes` times statements beside it.
- `workload` is the DAG on a deployment, with its CPU and memory.
- `report` prints tables and checks targets.
"""
