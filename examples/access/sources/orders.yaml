name: shop.orders
description: one row per order
key: [id: int64]
columns:
  region: string
  seller: string
  amount: int64
  note: string
  email: {type: string, tags: [personal]}
  card: {type: string, tags: [payment]}
  margin: {type: int64, tags: [internal]}
undeclared: none
