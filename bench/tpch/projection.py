"""Extrapolates the cost of one pass over the same data from small clusters to a large one.

With n servers, the model is:

- The CPU time of the gateway, and that of all servers together, is `a + b n`. The second term covers tasks and broadcasts.
- The bytes that servers send are `(1 - 1/n) (a + b n)`: the share of a shuffle that leaves its server, and a broadcast to each other one.
- The busiest server exceeds the mean by as much as in the largest measured cluster.

Clusters of one server are left out of the fit, because they shuffle nothing over the network.
"""

import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass


@dataclass
class Cost:
    """Of one pass. A server includes its stage worker, and the gateway its query workers."""

    servers: int
    gateway_seconds: float
    servers_seconds: float
    # The CPU time of the busiest server over the mean.
    imbalance: float
    servers_sent_bytes: float

    def gateway_share(self) -> float:
        return self.gateway_seconds / (self.gateway_seconds + self.servers_seconds)

    def busiest_seconds(self) -> float:
        return self.servers_seconds / self.servers * self.imbalance

    def critical_seconds(self) -> float:
        """The CPU time on the critical path, if every server has its own machine and the gateway's work does not overlap theirs."""
        return self.gateway_seconds + self.busiest_seconds()


def project(measured: Sequence[Cost], servers: int) -> Cost | None:
    """Returns `None` unless two different clusters of at least two servers were measured."""
    points = [cost for cost in measured if cost.servers > 1]
    if len({cost.servers for cost in points}) < 2:
        return None

    def extrapolate(value: Callable[[Cost], float]) -> float:
        values = [value(cost) for cost in points]
        slope, intercept = statistics.linear_regression([cost.servers for cost in points], values)
        # A cost that falls with the size of the cluster is not assumed to keep falling.
        return intercept + slope * servers if slope > 0 else statistics.mean(values)

    return Cost(
        servers=servers,
        gateway_seconds=extrapolate(lambda cost: cost.gateway_seconds),
        servers_seconds=extrapolate(lambda cost: cost.servers_seconds),
        imbalance=max(points, key=lambda cost: cost.servers).imbalance,
        servers_sent_bytes=extrapolate(lambda cost: cost.servers_sent_bytes / (1 - 1 / cost.servers)) * (1 - 1 / servers),
    )
