# MinIO or another S3 server. Create the bucket first, and a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY:
#   kubectl -n stele create secret generic stele-store --from-env-file=keys.env
mode: cluster
store:
  url: s3://stele/cluster
  endpoint: http://minio.minio.svc:9000
  allowHttp: true
  existingSecret: stele-store
