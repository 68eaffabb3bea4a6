//! The corrections of SQL version 2. `slt/temporal.slt` has the queries with fixed answers.

use crate::SqlVersion;
use crate::testing::analyzed;

#[tokio::test]
async fn corrections_name_only_what_changes() {
    for (expr, expected) in [("d + interval '1 hour'", vec!["a date plus an interval is a timestamp"]), ("d + 1", Vec::new())] {
        let plan = analyzed(&format!("select {expr} from (values (date '2026-01-01')) t(d)"), SqlVersion::V1).await;
        assert_eq!(super::corrections(&plan), expected, "{expr}");
    }
}
