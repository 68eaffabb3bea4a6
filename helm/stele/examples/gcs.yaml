# GCS on GKE, with workload identity. Elsewhere, remove the annotation and name a key in `store.gcsKey.secret`:
#   kubectl -n stele create secret generic stele-gcs --from-file=key.json
mode: cluster
store:
  url: gs://my-bucket/stele
serviceAccount:
  annotations:
    iam.gke.io/gcp-service-account: stele@my-project.iam.gserviceaccount.com
