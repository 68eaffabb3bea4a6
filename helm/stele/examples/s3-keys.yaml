# S3 with access keys. Create the Secret first, from a file that sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY:
#   kubectl -n stele create secret generic stele-store --from-env-file=keys.env
mode: cluster
store:
  url: s3://my-bucket/stele
  region: eu-west-1
  existingSecret: stele-store
