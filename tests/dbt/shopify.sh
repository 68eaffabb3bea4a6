#!/usr/bin/env bash
# Times two builds of Fivetran's dbt_shopify with unmodified dbt-postgres, on PostgreSQL and on Stele, and compares their rows.
# Usage: tests/dbt/shopify.sh BINARY FOLDER. The folder keeps the downloaded project.
set -euo pipefail
binary="$(realpath "$1")"
folder="$(realpath --canonicalize-missing "$2")"
project="$folder/integration_tests"
cd "$(dirname "$0")/../.."
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
export PYTHONPYCACHEPREFIX="$tools/dbt/pycache"
unset PYTHONDONTWRITEBYTECODE

download() {
    if [ -f "$3/dbt_project.yml" ]; then return; fi
    git clone --quiet "https://github.com/$1" "$3"
    git -C "$3" checkout --quiet "$2"
}

download fivetran/dbt_shopify d768d54 "$folder"
download fivetran/dbt_fivetran_utils v0.4.10 "$project/dbt_packages/fivetran_utils"
download dbt-labs/dbt-utils 700764c "$project/dbt_packages/dbt_utils"
download dbt-labs/spark-utils 0.3.3 "$project/dbt_packages/spark_utils"
ln -sfn ../.. "$project/dbt_packages/shopify"
# The project has incremental models and persist_docs, but no snapshot.
mkdir -p "$project/snapshots"
cat > "$project/snapshots/history.yml" <<'END'
snapshots:
  - {name: customer_history, relation: "ref('stg_shopify__customer')", config: {unique_key: customer_id, strategy: check, check_cols: all}}
  - {name: order_history, relation: "ref('stg_shopify__order')", config: {unique_key: order_id, strategy: timestamp, updated_at: updated_timestamp}}
END
dbt="$(dbt_environment)"
exec "$dbt/bin/python" tests/dbt/adapter/compare_postgres.py "$binary" "$project" --unmodified --schema shopify_integration_tests \
    --ignore dbt_scd_id dbt_updated_at dbt_valid_from
