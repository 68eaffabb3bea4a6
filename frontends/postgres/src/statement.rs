//! Prepared statements, their arguments, and portals.

use crate::error::{PgError, Result};
use crate::rows::{Columns, Formats, Rows};
use crate::settings::Values;
use crate::syntax::Command;
use crate::values::{Column, Datum, decode, type_of};
use bytes::Bytes;
use common::Reason;
use parking_lot::Mutex;
use pg_catalog::Parameter;
use query::client::{Argument, PgType, Scalar};
use query::lookup::PreparedLookup;
use sql_dialect::client::SessionZone;
use std::sync::{Arc, OnceLock};

/// The estimated memory of a parsed statement or value, for each byte of its text.
pub(crate) const EXPANSION: usize = 16;

pub(crate) struct Statement {
    pub command: Command,
    /// The OIDs of the parameters.
    pub parameters: Vec<u32>,
    /// The positions of those that the client has declared as text.
    pub text_parameters: Vec<usize>,
    /// How [`Command::query`] runs.
    pub engine: Engine,
    /// The columns of that query, once they are known. A client decodes later results by them.
    pub columns: OnceLock<Columns>,
    /// The columns of `RETURNING`, and the catalog version at which they were found.
    pub returned: Option<(Columns, u64)>,
    /// Its estimated memory.
    pub bytes: usize,
}

pub(crate) enum Engine {
    Worker,
    Catalog(Arc<pg_catalog::Statement>),
    /// It is replaced when its table or a setting changes. Only the session takes the lock.
    Lookup(Mutex<Arc<Lookup>>),
    Subscription(Box<crate::syntax::Subscribe>),
}

/// A key lookup, with the settings under which it was prepared.
pub(crate) struct Lookup {
    pub prepared: PreparedLookup,
    pub settings: Arc<Values>,
}

impl Statement {
    pub(crate) fn returned_columns(&self) -> Option<Columns> {
        self.returned.as_ref().map(|(columns, _)| columns.clone())
    }

    /// The columns in which a result is sent. The values of parameters can change a type within its class.
    pub(crate) fn announced(&self, actual: Columns) -> Result<Columns> {
        let class = |column: &Column| match column.ty.scalar {
            Scalar::Int2 | Scalar::Int4 => Scalar::Int8,
            Scalar::Float4 | Scalar::Float8 => Scalar::Numeric,
            Scalar::Uuid | Scalar::Json | Scalar::Jsonb => Scalar::Text,
            other => other,
        };
        let fits = |(old, new): (&Column, &Column)| class(old) == class(new) || (class(old), class(new)) == (Scalar::Numeric, Scalar::Int8);
        let announced = self.columns.get_or_init(|| actual.clone());
        let is_same = announced.len() == actual.len() && announced.iter().zip(actual.iter()).all(fits);
        if is_same { Ok(announced.clone()) } else { Err(PgError::changed_result()) }
    }

    /// Decodes the values of a `Bind`.
    pub(crate) fn bind(&self, values: &[Option<Bytes>], formats: &Formats, zone: SessionZone) -> Result<Arguments> {
        if values.len() != self.parameters.len() {
            let message = format!("{} parameters were supplied, but the statement requires {}", values.len(), self.parameters.len());
            return Err(PgError::new(Reason::ProtocolViolation, message));
        }
        formats.check(values.len())?;
        let mut arguments = Arguments::default();
        for (at, (value, oid)) in values.iter().zip(&self.parameters).enumerate() {
            let (value, is_binary) = (value.as_deref(), formats.is_binary(at));
            if let Engine::Catalog(_) = self.engine {
                let encoded = if is_binary { Parameter::Binary } else { Parameter::Text };
                arguments.encoded.push(value.map_or(Parameter::Null, |bytes| encoded(bytes.to_vec())));
            } else {
                let ty = type_of(*oid)?.unwrap_or(Scalar::Text.into());
                arguments.typed.push((ty, decode(ty, value, is_binary, zone).map_err(|e| e.at(format_args!("parameter ${}", at + 1)))?));
            }
        }
        Ok(arguments)
    }
}

/// The values of a statement's parameters.
#[derive(Default)]
pub(crate) struct Arguments {
    pub typed: Vec<(PgType, Datum)>,
    /// For a catalog query, which has types of its own.
    pub encoded: Vec<Parameter>,
}

impl Arguments {
    pub(crate) fn for_worker(&self) -> Vec<Argument> {
        self.typed.iter().map(|(ty, datum)| Argument { ty: *ty, value: datum.constant() }).collect()
    }
}

/// A statement with its arguments, or a cursor.
pub(crate) struct Portal {
    pub statement: Arc<Statement>,
    pub arguments: Arguments,
    pub formats: Formats,
    /// Present once a query has started.
    pub rows: Option<Rows>,
    pub has_run: bool,
    pub lifetime: Lifetime,
    /// The savepoints before a cursor was declared. A rollback to one of them closes it.
    pub savepoints: usize,
    /// The estimated memory of the statement and the arguments.
    pub bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifetime {
    Transaction,
    /// A cursor `WITH HOLD` whose transaction has not committed yet.
    Holdable,
    Session,
}

impl Portal {
    pub(crate) fn new(statement: Arc<Statement>, arguments: Arguments, formats: Formats) -> Self {
        Self {
            bytes: statement.bytes,
            statement,
            arguments,
            formats,
            rows: None,
            has_run: false,
            lifetime: Lifetime::Transaction,
            savepoints: 0,
        }
    }
}
