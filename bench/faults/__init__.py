"""Fault injection with real processes, for `partitions.py` and `wal.py`.

- `network`: a network namespace for each host, and a router that can drop packets.
- `deployment`: a cluster on those hosts.
- `workload`: clients that record a history, and its linearizability check.
- `slow_store`: MinIO with added latency.
- `events`, `ingest`: a load generator, and the measurements under its load.
- `stale_reads`: reads from read replicas during a failover.
- `checker/`: the Go program that checks a history with Porcupine.
"""
