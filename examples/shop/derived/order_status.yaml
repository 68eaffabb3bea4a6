name: shop.order_status
description: Each customer's orders, with the amounts that are paid and due
owner: accounts
key: {partition: [customer_id], unique: [customer_id, order_id]}
sql: |
  select o.customer_id,
         o.order_id,
         o.country,
         o.total,
         coalesce(sum(p.amount), 0) as paid,
         o.total - coalesce(sum(p.amount), 0) as due
  from store.orders o
  left join billing.payments p on p.order_id = o.order_id
  where o.status <> 'cancelled'
  group by o.customer_id, o.order_id, o.country, o.total
exports:
  - connection: cassandra://cassandra:9042/shop?replication_factor=1
