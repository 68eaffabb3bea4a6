name: metrics.availability
description: The share of successful scrapes, by job and hour.
window: {every: hour}
time_column: hour
key: {partition: [job], unique: [job, hour]}
sql: |
  select coalesce(labels->>'job', '') as job, date_trunc('hour', time) as hour, count(*) as scrapes, avg(value) as availability
  from metrics.samples
  where name = 'up' and value is not null
  group by 1, 2
