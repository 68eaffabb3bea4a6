name: shop.balances
description: What each customer owes
owner: accounts
key: {partition: [customer_id], unique: [customer_id]}
sql: |
  select customer_id, count(*) as orders, sum(due) as due
  from shop.order_status
  group by customer_id
exports:
  - connection: cassandra://cassandra:9042/shop?replication_factor=1
