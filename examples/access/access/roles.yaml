roles:
  eu_analyst:
    members: ["group:analysts-eu"]
    grants:
      - {on: "shop.*", rights: [read], environments: ["*"]}
    masks: {personal: hash, payment: {partial: {last: 4}}}
  seller:
    grants:
      - {on: shop.orders, rights: [read], columns: [id, amount, email]}
    masks: {personal: clear}
  checkout:
    description: the service that takes orders
    grants:
      - {on: shop.orders, rights: [write]}
  engineer:
    grants:
      - {on: "shop.*", rights: [read]}
      - {on: "shop.*", rights: [read, deploy], environments: ["dev_*"]}
    masks: {personal: clear}
