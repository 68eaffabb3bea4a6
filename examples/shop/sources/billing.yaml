name: billing
connection:
  url: mysql://stele@mysql:3306/billing
  password: {env: STELE_SECRET_BILLING}
tables:
  - from: payments
    description: Payments and refunds, from the billing system's MySQL
    key: [id: int64]
    columns:
      order_id: int64
      amount: decimal(12, 2)
    exclude: [card_number]
