# A cluster whose gateways run the connectors, except for one source with its own pod, Secret and egress rule.
mode: cluster
store:
  url: s3://my-bucket/stele
networkPolicy:
  enabled: true
connectors:
  existingSecret: database-passwords
  pods:
    billing:
      only: [source/billing]
      existingSecret: billing-password
      egress:
        - to: [{ipBlock: {cidr: 10.0.3.7/32}}]
          ports: [{port: 3306}]
