name: metrics.samples
description: The samples that Prometheus sends.
metrics:
  retention: {raw: 90d, hourly: 5y}
  max_series: 2000000
