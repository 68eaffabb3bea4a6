# S3 on EKS, with an IAM role for the service account (IRSA). The role must trust the service account of this release.
mode: cluster
store:
  url: s3://my-bucket/stele
  region: eu-west-1
serviceAccount:
  annotations:
    eks.amazonaws.com/role-arn: arn:aws:iam::111122223333:role/stele
