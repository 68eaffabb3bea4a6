//! `DESCRIBE` with the type names of table schemas. DataFusion would show Arrow's.

use common::value::ValueType;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::error::Result;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, col, lit};

/// Replaces a `DESCRIBE` by its rows. Any other plan stays as it is.
pub(super) fn with_table_types(plan: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::DescribeTable(described) = &plan else { return Ok(plan) };
    if described.schema.fields().is_empty() {
        return Ok(plan);
    }
    let row = |field: &Field| vec![lit(field.name().clone()), lit(type_name(field)), lit(if field.is_nullable() { "YES" } else { "NO" })];
    let rows = LogicalPlanBuilder::values(described.schema.fields().iter().map(|field| row(field)).collect())?;
    rows.project([col("column1").alias("column_name"), col("column2").alias("data_type"), col("column3").alias("is_nullable")])?.build()
}

fn type_name(field: &Field) -> String {
    match (field.data_type(), ValueType::of_field(field)) {
        (DataType::Map(..), _) => "map".to_owned(),
        (_, Some(ty)) => ty.to_string(),
        (other, None) => other.to_string().to_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use crate::session::{run, session_with};
    use datafusion::arrow::array::AsArray;
    use datafusion::physical_plan::common::collect;

    #[tokio::test]
    async fn describe_shows_the_types_of_table_schemas() {
        let sql = "describe select 1 as n, 'a' as s, 1::decimal(12, 2) as d, '00000000-0000-0000-0000-000000000000'::uuid as u";
        let batches = collect(run(session_with(Vec::new()).unwrap().state(), sql, Vec::new()).await.unwrap()).await.unwrap();
        let types: Vec<_> = batches[0].column_by_name("data_type").unwrap().as_string::<i32>().iter().flatten().collect();
        assert_eq!(types, ["int64", "string", "decimal(12,2)", "uuid"]);
    }
}
