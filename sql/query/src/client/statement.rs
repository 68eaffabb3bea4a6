//! The entry points that describe and run a driver's statement.

use super::columns::{self, Presentation};
use super::explain::{self, Explain};
use super::inference::Inference;
use super::options::{Argument, Constant, PINS_KEY, PostgresOptions, StatementOptions, WARNINGS_KEY};
use super::types::{PgType, Scalar};
use super::{binding, driver_syntax, inputs};
use crate::distributed::{Tasks, set_tasks};
use crate::error::from_datafusion;
use crate::plan_cache::{CachedStatement, Kind, Parameter, Plans, Resolved, compared_parameters, table_names};
use crate::session::{Sql, execute, plan_read, refuse_row_policies, time_travel};
use crate::versions::Versions;
use boxed::boxed;
use cluster_client::CutOptions;
use common::schema::temporary::is_temporary;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::{ScalarValue, TableReference};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::parser::Statement;
use futures::StreamExt;
use sql_dialect::client::{SessionZone, with_iso_intervals};
use sql_dialect::resolve::Planned;
use sql_dialect::{SessionValues, deviations, time_zone};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The types that are tried, in this order, for parameters without an inferred type that cannot be text.
const FALLBACK_TYPES: [Scalar; 4] = [Scalar::Int4, Scalar::Float8, Scalar::Interval, Scalar::Timestamptz];
/// How many of those parameters are also tried one at a time. Each attempt costs a plan.
const MAX_SINGLE_ATTEMPTS: usize = 6;

/// The signature of a statement.
#[derive(Clone, Debug)]
pub struct Description {
    /// `$1`, `$2`, and so on. A parameter whose type cannot be inferred is text.
    pub parameters: SchemaRef,
    /// The columns of the result.
    pub columns: SchemaRef,
}

/// A description, and the statement's tables if it can be cached.
type Described = (Description, Option<Vec<TableReference>>);

impl Sql {
    /// As [`Self::query`]. The schema has the [notices](super::notices_of) of the statement.
    ///
    /// # Errors
    /// As there.
    pub async fn query_with_notices(&self, sql: &str, params: Vec<ScalarValue>) -> Result<SendableRecordBatchStream> {
        let (batches, found) = self.answer(sql, params).await?;
        Ok(with_metadata(batches, columns::notices_entry(&found, None)))
    }

    /// As [`Self::query`]. A PostgreSQL session has its arguments in `options`, and the rows of its inputs in `params`.
    ///
    /// # Errors
    /// As there.
    #[boxed]
    pub async fn run_statement(
        &self,
        sql: &str,
        params: Vec<ScalarValue>,
        options: &StatementOptions,
    ) -> Result<SendableRecordBatchStream> {
        let Some(postgres) = &options.postgres else {
            let batches = self.query_with_notices(sql, params).await?;
            return Ok(with_metadata(batches, self.warnings_entry()));
        };
        let planner = Planner::new(self, sql, options, &params)?;
        let Plans { plan, optimized, labels } = planner.plan(self, sql, &postgres.arguments).await?;
        let batches = execute(planner.session, plan.clone(), optimized).await?;
        let mut schema = columns::present(&labels, &plan, &batches.schema());
        let (mut pins, catalog) = (planner.versions.taken(), self.cluster().catalog());
        pins.retain(|(table, _)| postgres.pins.is_some() || catalog.published(*table).is_some());
        schema.metadata.insert(PINS_KEY.to_owned(), serde_json::to_string(&pins).map_err(|e| Error::internal(e.to_string()))?);
        schema.metadata.extend(self.warnings_entry());
        let batches = relabel(batches, Arc::new(schema));
        Ok(if planner.is_json_plan { explain::json_rows(batches) } else { batches })
    }

    /// Plans a statement without running it.
    ///
    /// # Errors
    /// As [`Self::query`].
    #[boxed]
    pub async fn describe_statement(&self, sql: &str, inputs: &[ScalarValue], options: &StatementOptions) -> Result<Description> {
        let planner = Planner::new(self, sql, options, inputs)?;
        let cached = planner.cached(self, sql, Vec::new());
        if let Some(description) = cached.description().await {
            return Ok(description);
        }
        let (description, tables) = planner.describe_any().await?;
        if let Some(tables) = tables {
            let fields = description.parameters.fields().len() + description.columns.fields().len();
            cached.add_description(&tables, description.clone(), fields).await;
        }
        Ok(description)
    }

    /// The stored tables that a query reads. The edges name each result column by its position.
    ///
    /// # Errors
    /// As [`Self::query`].
    #[boxed]
    pub async fn trace_statement(&self, sql: &str, options: &StatementOptions) -> Result<Vec<common::schema::CopySource>> {
        let arguments = options.postgres.as_ref().map_or(&[][..], |postgres| &postgres.arguments);
        let resolved = Planner::new(self, sql, options, &[])?.resolve(closed(arguments, &[]), &[]).await?;
        super::sources::of(resolved.plan).map_err(|e| from_datafusion(&e))
    }

    fn warnings_entry(&self) -> Option<(String, String)> {
        self.cut_read().filter(|read| !read.warnings.is_empty()).map(|read| (WARNINGS_KEY.to_owned(), read.warnings.join("\n")))
    }
}

/// The arguments of the parameters that are not `open`.
fn closed(arguments: &[Argument], open: &[bool]) -> Vec<Option<Argument>> {
    arguments.iter().enumerate().map(|(at, argument)| (open.get(at) != Some(&true)).then(|| argument.clone())).collect()
}

/// An argument as the plan cache identifies it.
fn parameter(Argument { ty, value }: &Argument) -> Parameter {
    let (kind, value) = match (ty.scalar, value) {
        (scalar, Constant::Text(text)) if !ty.is_array => match (scalar, text.parse::<i64>()) {
            (Scalar::Int2 | Scalar::Int4 | Scalar::Int8, Ok(number)) => (Some(Kind::Integer), number.into()),
            (Scalar::Text, _) => (Some(Kind::Text), text.as_str().into()),
            (Scalar::Date, _) => (Some(Kind::Date), text.as_str().into()),
            (Scalar::Timestamp | Scalar::Timestamptz, _) => (Some(Kind::Timestamp), text.as_str().into()),
            _ => (None, text.as_str().into()),
        },
        (_, other) => (None, ScalarValue::Binary(Some(format!("{other:?}").into_bytes()))),
    };
    Parameter { ty: format!("{ty:?}"), kind, value }
}

/// Other arguments for a statement that does not plan with the inferred types: first other types, then null in place of sample text.
fn alternatives(inference: &Inference) -> Vec<Vec<Argument>> {
    let types = inference.resolved();
    let guessed: Vec<usize> = (0..types.len()).filter(|at| inference.types[*at].is_none()).collect();
    let singles = guessed.chunks(1).take(if guessed.len() > 1 { MAX_SINGLE_ATTEMPTS } else { 0 });
    let mut alternatives = Vec::new();
    for changed in singles.chain([&guessed[..]]).filter(|changed| !changed.is_empty()) {
        for scalar in FALLBACK_TYPES {
            let mut types = types.clone();
            changed.iter().for_each(|at| types[*at].scalar = scalar);
            alternatives.push(types.into_iter().map(binding::sample).collect());
        }
    }
    let without_text = |ty: PgType| if ty.scalar == Scalar::Text { Argument { ty, value: Constant::Null } } else { binding::sample(ty) };
    alternatives.push(types.into_iter().map(without_text).collect());
    alternatives
}

fn with_metadata(batches: SendableRecordBatchStream, entry: Option<(String, String)>) -> SendableRecordBatchStream {
    let Some(entry) = entry else { return batches };
    let mut schema = Arc::unwrap_or_clone(batches.schema());
    schema.metadata.extend([entry]);
    relabel(batches, Arc::new(schema))
}

fn relabel(batches: SendableRecordBatchStream, schema: SchemaRef) -> SendableRecordBatchStream {
    let labelled = schema.clone();
    let batches = batches.map(move |batch| {
        let (_, columns, rows) = batch?.into_parts();
        let options = RecordBatchOptions::new().with_row_count(Some(rows)).with_match_field_names(false);
        Ok(RecordBatch::try_new_with_options(labelled.clone(), columns, &options)?)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}

/// Plans one statement, possibly several times.
struct Planner<'a> {
    sql: Cow<'a, str>,
    is_json_plan: bool,
    session: SessionState,
    versions: Arc<Versions>,
    values: SessionValues<'a>,
    postgres: Option<&'a PostgresOptions>,
}

impl<'a> Planner<'a> {
    fn new(engine: &'a Sql, sql: &'a str, options: &'a StatementOptions, rows: &[ScalarValue]) -> Result<Self> {
        let postgres = options.postgres.as_ref();
        let pins = postgres.and_then(|postgres| postgres.pins.clone()).unwrap_or_default();
        let versions = Arc::new(Versions::new(engine.cluster().clone(), pins.into_iter().collect()).at_cut(engine.cut.clone()));
        let search_path = postgres.map(|postgres| postgres.search_path.clone()).unwrap_or_default();
        let mut session = engine.session_on(versions.clone(), search_path)?;
        if let Some(tasks) = Tasks::from_hint(sql)? {
            set_tasks(&mut session, tasks);
        }
        if let Some(postgres) = postgres.filter(|postgres| !postgres.inputs.is_empty()) {
            inputs::register(&session, &postgres.inputs, rows)?;
            set_tasks(&mut session, Tasks::Local);
        }
        if let Some(start) = postgres.and_then(|postgres| postgres.transaction_start) {
            session.execution_props_mut().query_execution_start_time = chrono::DateTime::from_timestamp_micros(start);
        }
        let mut values = engine.session_values();
        if let Some(PostgresOptions { user, database, search_path, .. }) = postgres {
            values = SessionValues {
                user,
                database,
                schema: search_path.iter().find(|name| !is_temporary(name)).map_or(values.schema, String::as_str),
            };
        }
        let translated = postgres.and_then(|_| Explain::translate(sql));
        let (sql, is_json_plan) = translated.map_or((sql.into(), false), |explain| (explain.sql.into(), explain.is_json));
        if is_json_plan {
            // Stages are described only as text.
            set_tasks(&mut session, Tasks::Local);
        }
        Ok(Self { sql, is_json_plan, session, versions, values, postgres })
    }

    fn bind(&self, statement: &mut Statement, arguments: &[Option<Argument>]) {
        if let Some(postgres) = self.postgres {
            driver_syntax::rewrite(statement, &postgres.database);
            binding::bind_server_functions(statement, postgres);
        }
        binding::bind(statement, arguments);
        sql_dialect::bind_session(statement, &self.values);
    }

    /// The cache for the statement as the client has written it.
    fn cached<'b>(&'b self, engine: &'b Sql, sql: &str, parameters: Vec<Parameter>) -> CachedStatement<'b> {
        // Only `now()` and physical planning read what is left out.
        let settings = self.postgres.map(|all| PostgresOptions {
            transaction_start: None,
            pins: None,
            read_level: None,
            cut: CutOptions::default(),
            arguments: Vec::new(),
            ..all.clone()
        });
        let is_utc = self.postgres.is_none_or(|all| SessionZone::parse(&all.time_zone).is_ok_and(|zone| zone == SessionZone::UTC));
        engine.plans().statement(&self.session, sql, &format!("{:?} {settings:?}", engine.session_values()), parameters, is_utc)
    }

    async fn plan(&self, engine: &Sql, sql: &str, arguments: &[Argument]) -> Result<Plans<Presentation>> {
        let parameters: Vec<Parameter> = arguments.iter().map(parameter).collect();
        let values: Vec<ScalarValue> = parameters.iter().map(|parameter| parameter.value.clone()).collect();
        let cached = self.cached(engine, sql, parameters);
        let generic = |open: Vec<bool>| self.resolve(closed(arguments, &open), &values);
        match cached.find(generic).await {
            Some(plans) => Ok(plans),
            None => cached.add(self.resolve(closed(arguments, &[]), &[]).await?).await,
        }
    }

    /// A parameter without an argument keeps its placeholder, and has the type of its entry in `values`.
    async fn resolve(&self, arguments: Vec<Option<Argument>>, values: &[ScalarValue]) -> Result<Resolved<Presentation>> {
        let (mut items, mut compared) = (Vec::new(), BTreeSet::new());
        let mut statement = sql_dialect::parse::parse_with(&self.session, &self.sql, |statement| {
            (items, compared) = (columns::written_items(statement), compared_parameters(statement));
            self.bind(statement, &arguments);
        })?;
        let zone = |plan: LogicalPlan| match self.postgres {
            Some(postgres) => time_zone::apply(plan, &postgres.time_zone, &self.session),
            None => Ok(plan),
        };
        let looks_back = time_travel::bind(&self.session, &mut statement, &[], &zone).await?;
        // A plan holds the rows of its inputs, so it is not cached.
        let tables = table_names(&statement, looks_back).filter(|_| self.postgres.is_none_or(|postgres| postgres.inputs.is_empty()));
        let written = self.postgres.map(|_| statement.clone());
        let Planned { plan, columns, has_zone } = plan_read(&self.session, statement, values).await?;
        let labels = columns::labels(&items, &columns);
        let row_notice = self.postgres.and(columns::row_notice(&plan));
        let resolved = |plan| {
            let mut deviations =
                if let Some(Statement::Statement(written)) = &written { deviations(written, &plan, &plan) } else { Vec::new() };
            deviations.extend(row_notice);
            Resolved { plan, labels: Presentation { labels, deviations }, values: Vec::new(), tables, compared }
        };
        let Some(postgres) = self.postgres else { return Ok(resolved(plan)) };
        let plan = columns::records_as_text(plan, &columns, &self.session).map_err(|e| from_datafusion(&e))?;
        if postgres.refuses_row_policies {
            refuse_row_policies(&plan)?;
        }
        let plan = if postgres.has_iso_intervals { with_iso_intervals(plan).map_err(|e| from_datafusion(&e))? } else { plan };
        Ok(resolved(if has_zone { plan } else { zone(plan).map_err(|e| from_datafusion(&e))? }))
    }

    /// A statement that does not plan with placeholders keeps unknown types. [`Self::describe`] reports its error.
    async fn infer(&self, declared: Vec<Option<PgType>>) -> Result<Inference> {
        let mut inference = Inference::new(declared);
        let statement = sql_dialect::parse::parse_with(&self.session, &self.sql, |statement| {
            inference.read_syntax(statement);
            self.bind(statement, &inference.types.iter().map(|ty| ty.map(binding::sample)).collect::<Vec<_>>());
        });
        if inference.types.contains(&None)
            && let Ok(statement) = statement
            && let Ok(Planned { plan, .. }) = plan_read(&self.session, statement, &[]).await
        {
            inference.read_plan(&plan).map_err(|e| from_datafusion(&e))?;
        }
        Ok(inference)
    }

    /// Describes the statement with the first types of its parameters for which it plans.
    async fn describe_any(&self) -> Result<Described> {
        let inference = self.infer(self.postgres.map(|postgres| postgres.declared.clone()).unwrap_or_default()).await?;
        let types = inference.resolved();
        let error = match self.describe(types.iter().copied().map(binding::sample).collect()).await {
            Err(e) if e.kind == ErrorKind::InvalidArgument && !types.is_empty() => e,
            outcome => return outcome,
        };
        for arguments in alternatives(&inference) {
            if let Ok(described) = self.describe(arguments).await {
                return Ok(described);
            }
        }
        Err(error)
    }

    async fn describe(&self, arguments: Vec<Argument>) -> Result<Described> {
        let parameters: Vec<_> = arguments.iter().enumerate().map(|(at, argument)| argument.ty.field(&format!("${}", at + 1))).collect();
        let Resolved { plan, labels, tables, .. } = self.resolve(closed(&arguments, &[]), &[]).await?;
        let analyzed = self.session.analyzer().execute_and_check(plan.clone(), self.session.config_options(), |_, _| {});
        let result = analyzed.map_err(|e| from_datafusion(&e))?.schema().inner().clone();
        let columns = if self.postgres.is_some() { Arc::new(columns::present(&labels, &plan, &result)) } else { result };
        let columns = if self.is_json_plan { Arc::new(explain::json_schema()) } else { columns };
        Ok((Description { parameters: Arc::new(Schema::new(parameters)), columns }, tables))
    }
}
