//! `stele import dbt`: the project that it writes from a small manifest deploys and builds.

use crate::support::{Cluster, Finished, stele};
use std::path::Path;

#[test]
fn an_imported_project_builds() {
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/dbt/shop");
    let dir = tempfile::tempdir().unwrap();
    let (out, customers) = (dir.path().join("out"), dir.path().join("customers.csv"));
    let import = || {
        let mut command = stele();
        command.args(["import", "dbt"]).arg(project.join("manifest.json")).arg("--project-dir").arg(&project).arg("--out").arg(&out);
        Finished::of(&mut command)
    };
    let printed = import().ok();
    let report = std::fs::read_to_string(out.join("import-report.txt")).unwrap();
    assert!(printed.starts_with(&report), "{printed}");
    for expected in ["models: 2, seeds: 1, snapshots: 1, sources: 1, tests: 2", "Integer division", "main.totals.removed"] {
        assert!(report.contains(expected), "{report}");
    }
    import().fails_with(&["is not an empty folder"]);

    let cluster = Cluster::up();
    let run = |arguments: &[&str]| Finished::of(&mut cluster.stele(arguments)).ok();
    run(&["derived", "apply", "--yes", out.to_str().unwrap()]);
    std::fs::write(&customers, "id,name\n1,Ann\n2,Bob\n").unwrap();
    run(&["ingest", "raw.customers", customers.to_str().unwrap(), "--number", "row_number"]);
    run(&["derived", "status", "--wait"]);
    let rows = |query: &str| run(&["sql", "--format", "csv", query]).lines().skip(1).collect::<Vec<_>>().join(";");
    assert_eq!(rows("select name, dollars::bigint from main.totals order by name"), "Ann,10;Bob,");
    assert_eq!(rows("select name from snapshots.history where dbt_valid_to is null order by id"), "Ann;Bob");
    assert_eq!(rows("select failures from dbt_tests.unique_customers_id"), "0");
}
