//! Cluster identity, health probes and requests during a failover.
