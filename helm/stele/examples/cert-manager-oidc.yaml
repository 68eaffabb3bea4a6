# A cluster with certificates from cert-manager, single sign-on, and objects that are encrypted with a KMS key.
mode: cluster
store:
  url: s3://my-bucket/stele
  region: eu-west-1
  existingSecret: stele-store
  kmsKey: alias/stele
auth:
  oidc: {issuer: "https://login.example.com", clientId: stele, adminGroup: stele-admins}
tls:
  cluster:
    issuerRef: {kind: Issuer, name: stele-ca}
  server:
    enabled: true
    issuerRef: {kind: Issuer, name: stele-ca}
