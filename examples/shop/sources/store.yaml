name: store
connection:
  url: mongodb://mongodb:27017/store
tables:
  - from: orders
    description: Orders, from the storefront's MongoDB
    key: [order_id: int64]
    columns:
      order_id: {from: _id}
      customer_id: {type: string, from: customer.id}
      country: {type: string, from: shipping.country}
      status: string
      total: decimal(12, 2)
      _rest: json
    exclude: [customer.email, shipping.street]
