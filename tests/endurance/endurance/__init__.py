"""The parts of the long tests.

- `workload` and `page_views` are the loads, and `clients` runs them.
- `rollout` is a cluster of separate processes, and `soak` is one long history.
- `sampler` measures resource use, and `trends` judges it.
"""
