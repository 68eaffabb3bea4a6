groups:
  - name: availability
    rules:
      - record: job:up:avg5m
        expr: avg by (job) (avg_over_time(up[5m]))
      - alert: JobDegraded
        expr: job:up:avg5m < 0.9
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }} answers {{ $value | humanizePercentage }} of its scrapes"
