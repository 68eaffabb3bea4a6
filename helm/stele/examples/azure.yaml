# Azure Blob Storage on AKS, with workload identity. To use an account key instead, remove the label and the annotation,
# and name a Secret with AZURE_STORAGE_ACCOUNT_KEY in `store.existingSecret`.
mode: cluster
store:
  url: az://my-container/stele
  azureAccount: myaccount
  podLabels:
    azure.workload.identity/use: "true"
serviceAccount:
  annotations:
    azure.workload.identity/client-id: 00000000-0000-0000-0000-000000000000
