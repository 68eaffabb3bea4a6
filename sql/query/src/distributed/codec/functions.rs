//! Function references: names a function by its position in a list that every process of this build has.
//!
//! A name would be ambiguous, because rewrites add functions that have the name of another. A function that is not listed is never replaced
//! by another of its name: it cannot be encoded.

use crate::day_truncation::DAYS;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, internal_datafusion_err, not_impl_datafusion_err};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowUDF};
use datafusion_proto::protobuf::ArrowType;
use prost::Message;
use sql_dialect::Inventory;
use std::sync::{Arc, LazyLock};

static FUNCTIONS: LazyLock<Inventory> = LazyLock::new(|| {
    let (mut all, options) = (Inventory::collect(), ConfigOptions::default());
    // A session registers these variants in the place of the originals.
    let configured: Vec<ScalarUDF> = all.scalar.iter().filter_map(|function| function.inner().with_updated_config(&options)).collect();
    all.scalar.extend(configured.into_iter().chain(crate::functions::all()).chain([ScalarUDF::clone(&DAYS)]).map(Arc::new));
    all.scalar.extend(crate::functions::copy_numbers::FUNCTIONS.clone().map(Arc::new));
    all
});

#[derive(Clone, PartialEq, Message)]
struct Reference {
    /// The position, from 1. DataFusion resolves a function by name if its encoding is empty.
    #[prost(uint64, tag = "1")]
    number: u64,
    /// If set, the position is in [`sql_dialect::functions_of_type`].
    #[prost(message, optional, tag = "2")]
    fixed_type: Option<ArrowType>,
}

impl Reference {
    fn bytes(name: &str, position: Option<usize>, fixed_type: Option<ArrowType>) -> Result<Vec<u8>> {
        let position = position.ok_or_else(|| not_impl_datafusion_err!("the function {name} cannot run on a stage worker"))?;
        Ok(Self { number: position as u64 + 1, fixed_type }.encode_to_vec())
    }

    fn parse(name: &str, bytes: &[u8]) -> Result<Self> {
        Self::decode(bytes).map_err(|e| internal_datafusion_err!("invalid reference to the function {name}: {e}"))
    }

    fn select<F: Clone>(&self, name: &str, functions: &[F]) -> Result<F> {
        let found = (self.number as usize).checked_sub(1).and_then(|position| functions.get(position));
        found.cloned().ok_or_else(|| internal_datafusion_err!("this build has no function {name} with the number {}", self.number))
    }
}

pub(super) fn encode_scalar(function: &ScalarUDF) -> Result<Vec<u8>> {
    let name = function.name();
    let Some(result) = sql_dialect::fixed_type(function) else {
        return Reference::bytes(name, FUNCTIONS.scalar.iter().position(|listed| listed.as_ref() == function), None);
    };
    let fixed_type = ArrowType::try_from(result).map_err(|e| not_impl_datafusion_err!("the type of {name} cannot be encoded: {e}"))?;
    Reference::bytes(name, sql_dialect::functions_of_type(result).iter().position(|listed| listed == function), Some(fixed_type))
}

pub(super) fn decode_scalar(name: &str, bytes: &[u8]) -> Result<Arc<ScalarUDF>> {
    let reference = Reference::parse(name, bytes)?;
    let Some(result) = &reference.fixed_type else { return reference.select(name, &FUNCTIONS.scalar) };
    let result = DataType::try_from(result).map_err(|e| internal_datafusion_err!("invalid type of the function {name}: {e}"))?;
    reference.select(name, &sql_dialect::functions_of_type(&result)).map(Arc::new)
}

/// A function that relies on sorted input becomes its variant that compares the sort keys itself, which is right for any input.
pub(super) fn encode_aggregate(function: &AggregateUDF) -> Result<Vec<u8>> {
    let relies_on_order = |listed: &AggregateUDF| listed.clone().with_beneficial_ordering(true).ok().flatten().as_ref() == Some(function);
    let is_match = |listed: &AggregateUDF| listed == function || (listed.name() == function.name() && relies_on_order(listed));
    Reference::bytes(function.name(), FUNCTIONS.aggregate.iter().position(|listed| is_match(listed)), None)
}

pub(super) fn decode_aggregate(name: &str, bytes: &[u8]) -> Result<Arc<AggregateUDF>> {
    Reference::parse(name, bytes)?.select(name, &FUNCTIONS.aggregate)
}

pub(super) fn encode_window(function: &WindowUDF) -> Result<Vec<u8>> {
    Reference::bytes(function.name(), FUNCTIONS.window.iter().position(|listed| listed.as_ref() == function), None)
}

pub(super) fn decode_window(name: &str, bytes: &[u8]) -> Result<Arc<WindowUDF>> {
    Reference::parse(name, bytes)?.select(name, &FUNCTIONS.window)
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::logical_expr::{ColumnarValue, Volatility, create_udf};

    fn scalar_round_trip(function: &ScalarUDF) -> Arc<ScalarUDF> {
        decode_scalar(function.name(), &encode_scalar(function).unwrap()).unwrap()
    }

    #[test]
    fn every_function_round_trips() {
        let session = crate::session_with(Vec::new()).unwrap().state();
        for function in session.scalar_functions().values() {
            assert_eq!(&scalar_round_trip(function), function);
        }
        for function in session.aggregate_functions().values() {
            assert_eq!(&decode_aggregate(function.name(), &encode_aggregate(function).unwrap()).unwrap(), function);
        }
        for function in session.window_functions().values() {
            assert_eq!(&decode_window(function.name(), &encode_window(function).unwrap()).unwrap(), function);
        }
    }

    #[test]
    fn a_typed_function_keeps_its_type() {
        for result in [DataType::Int16, DataType::Decimal128(12, 3), DataType::new_list(DataType::Float64, true)] {
            for function in sql_dialect::functions_of_type(&result) {
                let decoded = scalar_round_trip(&function);
                assert_eq!((decoded.as_ref(), sql_dialect::fixed_type(&decoded)), (&function, Some(&result)));
            }
        }
    }

    #[test]
    fn an_unlisted_function_is_not_replaced_by_its_namesake() {
        let identity = |args: &[ColumnarValue]| Ok(args[0].clone());
        let namesake = create_udf("abs", vec![DataType::Int64], DataType::Int64, Volatility::Immutable, Arc::new(identity));
        assert!(encode_scalar(&namesake).unwrap_err().to_string().contains("abs cannot run on a stage worker"));
    }
}
