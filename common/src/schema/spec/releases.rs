//! The settings of a spec that earlier releases lack.

use super::{FamilySpec, TableSpec};
use crate::schema::gc::GcRule;

impl TableSpec {
    /// What servers of RPC version 1 cannot read in this spec, for messages; `None` if they can read all of it.
    #[must_use]
    pub fn newer_feature(&self) -> Option<String> {
        let mut types = self.key.iter().map(|part| part.ty).chain(self.columns.iter().map(|column| column.ty));
        let of_type = types.find(|ty| !ty.is_basic()).map(|ty| format!("the type {}", ty.name()));
        let of_type = of_type.or_else(|| self.metrics.as_ref().map(|_| "`metrics`".to_owned()));
        let of_type = of_type.or_else(|| self.subject.as_ref().map(|_| "`subject`".to_owned()));
        let of_type = of_type.or_else(|| self.uses_bigtable_settings().then(|| "settings of the Bigtable API".to_owned()));
        of_type.or_else(|| self.raw_salt().map(|_| "a salted key".to_owned())).or_else(|| self.is_view().then(|| "`kind: view`".to_owned()))
    }

    /// Whether the spec has a setting that needs Raft log format 4.
    #[must_use]
    pub fn uses_bigtable_settings(&self) -> bool {
        let is_newer = |family: &FamilySpec| family.value_type.is_some() || family.gc.as_ref().is_some_and(GcRule::has_micros);
        self.bigtable.is_some() || self.change_stream.is_some() || self.families.values().any(is_newer)
    }

    /// Whether it has a setting that came with SQL DDL, and that release 0.2.0 cannot decode.
    #[must_use]
    pub fn uses_ddl_settings(&self) -> bool {
        let changes_columns = !self.renamed_columns.is_empty() || !self.dropped_columns.is_empty();
        self.origin.is_some() || self.checks_writes() || !self.column_order.is_empty() || changes_columns || self.strict_insert
    }

    /// Whether it has a setting that release 0.3.0 cannot decode or enforce.
    #[must_use]
    pub fn uses_later_constraints(&self) -> bool {
        !self.table_constraints.is_empty()
            || self.strict_types
            || self.constraints.values().any(|rule| rule.always || rule.start.is_some() || rule.generated == Some(super::Generated::Utc))
            || self.sql_types.keys().any(|column| self.is_time_of_day(column))
            || self.name.bytes().any(|byte| byte.is_ascii_uppercase())
    }
}
