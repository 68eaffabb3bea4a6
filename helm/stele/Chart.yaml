apiVersion: v2
name: stele
description: A wide-column store on object storage, with incremental materialized views
type: application
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.27.0-0"
keywords: [database, bigtable, sql, materialized-views]
