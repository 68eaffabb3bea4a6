//! Audit queries: runs a definition's tests on one published version of its table.

use super::evaluation::{Evaluation, TestQuery, referenced_table};
use crate::table::test_failures::TestFailures;
use common::ids::Seq;
use common::schema::Table;
use common::version::VersionMap;
use common::{Reason, Result};
use derived::Artifact;
use derived::definition::row_test::RowTest;
use query::{Footprint, Sql};
use std::collections::HashMap;

/// The failing rows of each test that can run. A test of an unpublished column cannot, nor one whose referenced table has no version.
///
/// # Errors
/// `InvalidArgument` for a test whose query fails, and the errors of cluster reads.
pub async fn failures<'a>(sql: &Sql, artifact: &'a Artifact, table: &Table, version: Seq) -> Result<Vec<(&'a RowTest, TestFailures)>> {
    let (catalog, mut queries) = (sql.cluster().catalog(), Vec::new());
    for test in artifact.tests.iter().filter(|test| artifact.publishes(test)) {
        let referenced = match test.target().filter(|_| !artifact.is_self_reference(test)) {
            Some((name, _)) => referenced_table(&catalog, artifact, name)?,
            None => Some(table.name.clone()),
        };
        // The past versions of a row may reference rows that are gone.
        let is_of_current = test.target().is_some();
        queries.extend(referenced.map(|referenced| TestQuery { test, rows: table.name.clone(), is_of_current, referenced }));
    }
    let mut session = sql.session(HashMap::from([(table.id, VersionMap::whole(version))]))?;
    let mut found = Evaluation { session: &session, artifact, table }.failures(&queries).await;
    if found.as_ref().is_err_and(|error| error.has_reason(Reason::OutOfMemory)) {
        Footprint::Reduced.apply(&mut session);
        found = Evaluation { session: &session, artifact, table }.failures(&queries).await;
    }
    Ok(queries.iter().map(|query| query.test).zip(found?).collect())
}
