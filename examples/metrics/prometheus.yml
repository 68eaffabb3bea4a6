global:
  scrape_interval: 5s
scrape_configs:
  - job_name: stele
    static_configs:
      - targets: ["127.0.0.1:8080"]
        labels: {namespace: example}
remote_write:
  - url: http://127.0.0.1:8080/api/v1/write
    # Each request waits for a WAL commit, so large requests give more throughput.
    queue_config: {max_samples_per_send: 10000, capacity: 30000, batch_send_deadline: 1s}
