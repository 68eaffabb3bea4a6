name: shop.by_region
description: revenue per region; it inherits row policies on shop.orders.region
key: {partition: [region], unique: [region]}
sql: |
  select region, count(*) as orders, sum(amount) as revenue
  from shop.orders
  group by region
