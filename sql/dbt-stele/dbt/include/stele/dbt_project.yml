config-version: 2
name: dbt_stele
macro-paths: [macros]
