"""The harness of the console's browser tests and benchmarks: clusters, a proxy, the browser and generated data."""
