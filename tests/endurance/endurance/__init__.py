"""`workload` is the steady load of both tests. `rollout` is the cluster of the upgrade, and `soak` and `trends` are the soak."""
