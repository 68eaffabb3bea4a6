//! Prepared catalog queries: the entry points of the crate.

use crate::catalog::Snapshot;
use crate::error::{Error, Result};
use crate::functions::{Context, casts};
use crate::limits::{STATEMENT_BYTES, with_stack};
use crate::plan::{Plan, QueryId};
use crate::session::{Session, SettingChange};
use crate::types::{self, Oid, TEXT};
use crate::value::{Value, binary};
use crate::{bind, exec, syntax};
use common::Reason;

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// Its name, which need not be unique.
    pub name: String,
    /// Its type.
    pub type_oid: u32,
    /// The bytes of a value, or a negative number if they vary.
    pub type_size: i16,
}

/// A parameter value, as a `Bind` message carries it.
#[derive(Clone, Debug)]
pub enum Parameter {
    /// NULL.
    Null,
    /// A value in the text format.
    Text(Vec<u8>),
    /// A value in the binary format.
    Binary(Vec<u8>),
}

/// The result of a catalog query.
#[derive(Clone, Debug)]
pub struct Output {
    /// The rows.
    pub rows: Vec<Vec<Value>>,
    /// The calls of `set_config`, in order.
    pub changed_settings: Vec<SettingChange>,
    /// Messages for the client.
    pub warnings: Vec<String>,
}

/// A planned catalog query. It depends on no snapshot, so it stays valid when tables or grants change.
#[derive(Debug)]
pub struct Statement {
    plan: Plan,
    root: QueryId,
    columns: Vec<Field>,
}

/// Plans one statement if it is a catalog query, and returns `None` for any other.
///
/// A catalog query reads catalog relations, or it reads no table and calls a system function. A parameter type of 0 is inferred.
#[must_use]
pub fn prepare(sql: &str, parameter_types: &[u32]) -> Option<Result<Statement>> {
    let translated = syntax::sequence_query(sql);
    let sql = translated.as_deref().unwrap_or(sql);
    if !syntax::may_be_catalog_query(sql) {
        return None;
    }
    with_stack(|| {
        let parsed = match syntax::parse(sql)? {
            Ok(parsed) => parsed,
            Err(error) => return Some(Err(error)),
        };
        match bind::bind(&parsed.query, parameter_types) {
            // The query engine has more functions and types, and also knows `current_user`.
            Err(Error { reason: Reason::UndefinedFunction | Reason::FeatureNotSupported, .. }) if !parsed.reads_catalogs => None,
            bound => Some(bound.map(|(plan, root)| Statement::new(plan, root))),
        }
    })
}

impl Statement {
    fn new(plan: Plan, root: QueryId) -> Self {
        let field =
            |(name, ty): &(String, Oid)| Field { name: name.clone(), type_oid: types::info(*ty).oid, type_size: types::info(*ty).size };
        Self { columns: plan.queries[root].columns.iter().map(field).collect(), plan, root }
    }

    /// The declared or inferred type of each parameter.
    #[must_use]
    pub fn parameter_types(&self) -> &[u32] {
        &self.plan.parameter_types
    }

    /// The columns of the result.
    #[must_use]
    pub fn columns(&self) -> &[Field] {
        &self.columns
    }

    /// Runs the query to its end. It can block for up to 30 s, so do not call it on a thread of an async runtime.
    ///
    /// # Errors
    /// For a malformed parameter, a failed expression, an exceeded limit, or cancellation.
    pub fn execute(&self, snapshot: &Snapshot, session: &Session, parameters: &[Parameter]) -> Result<Output> {
        let types = self.parameter_types();
        if parameters.len() != types.len() {
            return Err(Error::new(
                Reason::ProtocolViolation,
                format!("the statement needs {} parameters, not {}", types.len(), parameters.len()),
            ));
        }
        let mut context = Context::new(&snapshot.objects, session);
        let values = parameters.iter().zip(types).map(|(parameter, ty)| decode(&mut context, parameter, *ty)).collect::<Result<_>>()?;
        let mut executor = exec::Executor::new(&self.plan, snapshot, context, values);
        let rows = with_stack(|| executor.query(self.root))?.rows.iter().map(|row| row.to_vec()).collect();
        Ok(Output { rows, changed_settings: executor.context.changed_settings, warnings: executor.context.warnings })
    }
}

fn decode(context: &mut Context<'_>, parameter: &Parameter, ty: Oid) -> Result<Value> {
    let (bytes, sent_as) = match parameter {
        Parameter::Null => return Ok(Value::Null),
        Parameter::Text(bytes) => (bytes, TEXT),
        Parameter::Binary(bytes) => (bytes, ty),
    };
    STATEMENT_BYTES.check(bytes.len())?;
    let malformed =
        || Error::new(Reason::InvalidBinaryRepresentation, format!("cannot decode a parameter of type {}", types::info(ty).sql_name));
    casts::cast(context, &binary::decode(bytes, sent_as).ok_or_else(malformed)?, ty)
}
