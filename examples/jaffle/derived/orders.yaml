name: jaffle.orders
description: what was paid for each order, by method, dollars
key: {partition: [order_id], unique: [order_id]}
sql: |
  select o.id as order_id,
         o.user_id as customer_id,
         o.order_date,
         o.status,
         round(sum(case when payment_method = 'credit_card' then amount else 0 end) / 100.0, 2) as credit_card,
         round(sum(case when payment_method = 'coupon' then amount else 0 end) / 100.0, 2) as coupon,
         round(sum(case when payment_method = 'bank_transfer' then amount else 0 end) / 100.0, 2) as bank_transfer,
         round(sum(case when payment_method = 'gift_card' then amount else 0 end) / 100.0, 2) as gift_card,
         round(sum(amount) / 100.0, 2) as amount
  from raw.orders o
  left join raw.payments p on p.order_id = o.id
  group by 1, 2, 3, 4
