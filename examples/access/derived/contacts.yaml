name: shop.contacts
description: the contact address of each order; it inherits the mask of shop.orders.email
key: {partition: [id], unique: [id]}
columns:
  contact: {tags: [personal]}
sql: |
  select id, region, lower(email) as contact
  from shop.orders
