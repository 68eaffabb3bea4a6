//! What the tests of several modules share.

use crate::project::{Compiled, Project};
use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use common::time::Micros;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::config::Dialect;
use datafusion::common::{DFSchema, Result as PlanResult};
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::logical_expr::expr_fn::SimpleScalarUDF;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Signature, Volatility};
use datafusion::prelude::{SessionConfig, SessionContext};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use proptest::test_runner::Config as ProptestConfig;
use protocol::catalog::{Catalog, Definition};
use std::sync::Arc;

/// A raw table with a time.
pub const EVENTS: &str = "name: raw.events\nkey: [user_id: string, at: timestamp desc, event_id: string]\ncolumns: {device: string, cents: int64}\ntime_column: at\nlateness: 1h\n";
/// A raw table without one.
pub const USERS: &str = "name: raw.users\nkey: [user_id: string]\ncolumns: {country: string}\n";

/// A proptest configuration with `short` cases, or with `long` cases if `STELE_TEST_LONG=1` is set.
pub fn cases(short: u32, long: u32) -> ProptestConfig {
    let is_long = std::env::var("STELE_TEST_LONG").is_ok_and(|value| value == "1");
    let seeded = ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(short) };
    if is_long { ProptestConfig::with_cases(long) } else { seeded }
}

/// A session as the gateway makes them; of its functions the types alone.
pub fn session() -> common::Result<SessionContext> {
    let mut config = SessionConfig::new();
    config.options_mut().sql_parser.dialect = Dialect::PostgreSQL;
    config.options_mut().sql_parser.map_string_types_to_utf8view = false;
    let mut state = sql_dialect::parse::with_rules(SessionStateBuilder::new().with_config(config).with_default_features());
    let list = DataType::List(Arc::new(Field::new_list_field(DataType::Utf8, true)));
    state.scalar_functions().get_or_insert_default().push(Arc::new(stand_in("json_array_elements_text", 1, list)));
    state.expr_planners().get_or_insert_default().push(Arc::new(Arrows));
    Ok(SessionContext::new_with_state(sql_dialect::install(state).build()))
}

fn stand_in(name: &str, arguments: usize, returns: DataType) -> ScalarUDF {
    let never = Arc::new(|_: &[ColumnarValue]| datafusion::common::exec_err!("types only"));
    SimpleScalarUDF::new_with_signature(name, Signature::any(arguments, Volatility::Immutable), returns, never).into()
}

/// `->` and `->>` give text.
#[derive(Debug)]
struct Arrows;

impl ExprPlanner for Arrows {
    fn plan_binary_op(&self, raw: RawBinaryExpr, _: &DFSchema) -> PlanResult<PlannerResult<RawBinaryExpr>> {
        Ok(match raw.op {
            BinaryOperator::Arrow | BinaryOperator::LongArrow => {
                PlannerResult::Planned(stand_in("json_get", 2, DataType::Utf8).call(vec![raw.left.unalias(), raw.right.unalias()]))
            }
            _ => PlannerResult::Original(raw),
        })
    }
}

/// A project of both raw tables and these files.
pub fn compiled(files: &[(&str, &str)]) -> Compiled {
    let base = [("sources/events.yaml", EVENTS), ("sources/users.yaml", USERS)];
    let all = base.iter().chain(files).map(|(p, t)| ((*p).to_owned(), (*t).to_owned()));
    Project::from_files(all.collect()).compile(&session, &[])
}

/// A cluster with the raw table of events, in which these definitions serve.
pub fn cluster(project: &Compiled) -> Catalog {
    let mut catalog = Catalog::default();
    let raw = Table::create(TableId(1), TableKind::Raw, crate::definition::yaml::read::<TableSpec>("", EVENTS).unwrap()).unwrap();
    catalog.tables.insert(raw.into());
    for (at, a) in project.artifacts().enumerate() {
        let table = TableId(at as u64 + 10);
        catalog.tables.insert(Table::create(table, TableKind::Derived, a.spec.clone()).unwrap().into());
        let (name, document, fingerprint) = (a.name.clone(), a.to_document().unwrap(), a.fingerprint.clone());
        let definition = Definition { name: name.clone(), table, document, fingerprint, paused: false, applied_at: Micros(0) };
        catalog.definitions.insert(name, Arc::new(definition));
    }
    catalog
}
