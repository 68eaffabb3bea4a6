name: jaffle.customers
description: first and most recent order, number of orders and lifetime value of each customer, also of those without an order
key: {partition: [customer_id], unique: [customer_id]}
sql: |
  select c.id as customer_id,
         c.first_name,
         c.last_name,
         min(o.order_date) as first_order,
         max(o.order_date) as most_recent_order,
         count(distinct o.id) as number_of_orders,
         round(sum(p.amount) / 100.0, 2) as customer_lifetime_value
  from raw.customers c
  left join raw.orders o on o.user_id = c.id
  left join raw.payments p on p.order_id = o.id
  group by 1, 2, 3
