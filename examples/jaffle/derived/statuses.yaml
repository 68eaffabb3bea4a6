name: jaffle.statuses
description: orders of each month by status
key: {partition: [month, status], unique: [month, status]}
sql: |
  select to_char(order_date, 'YYYY-MM') as month, status, count(*) as orders
  from jaffle.orders
  group by 1, 2
