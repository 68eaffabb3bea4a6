row_policies:
  shop.orders:
    eu_analyst: region = 'eu'
    seller: seller = current_user
    engineer: true
