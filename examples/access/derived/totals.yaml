name: shop.totals
description: revenue of all regions; roles that see only some orders cannot read it
sql: |
  select sum(revenue) as revenue
  from shop.by_region
