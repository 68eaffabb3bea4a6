//! Subject warnings: says which copies of a table take its new subject, and which cannot take its opt-out.

use common::schema::{SubjectSpec, Table, TableKind, TableSpec};
use protocol::catalog::Catalog;
use query::authorization::Caller;

/// The warnings for the change of a raw table to `spec`.
#[must_use]
pub fn warnings(catalog: &Catalog, spec: &TableSpec, caller: &Caller) -> Vec<String> {
    let changed = catalog.table(&spec.name).filter(|old| old.spec.subject != spec.subject);
    let Some((origin, subject)) = changed.zip(spec.subject.as_deref()) else { return Vec::new() };
    let warning = |copy: &Table| {
        let name = if caller.sees(&copy.name) { format!("the copy {}", copy.name) } else { "a hidden copy".to_owned() };
        effect(copy, origin, subject, catalog).map(|effect| format!("{name} {effect}"))
    };
    catalog.tables.iter().filter_map(|copy| warning(copy)).collect()
}

fn effect(copy: &Table, origin: &Table, subject: &SubjectSpec, catalog: &Catalog) -> Option<&'static str> {
    let (own, is_sql_copy) =
        (copy.spec.subject.as_deref(), copy.carrier_of(origin, &subject.column, |id| catalog.tables.stored(id)).is_some());
    let is_other = copy.kind == TableKind::Raw && copy.id != origin.id && subject.opt_out.as_ref() != Some(&copy.name);
    if !(is_other && (is_sql_copy || copy.origins.contains(&origin.name))) {
        return None;
    }
    let mut inputs = catalog.definitions.values().filter_map(|reader| catalog.published(reader.table)).flat_map(|state| &state.inputs);
    let lacks_opt_out = subject.opt_out.is_some() && own.is_none_or(|own| own.opt_out != subject.opt_out);
    if lacks_opt_out && inputs.any(|followed| followed.input == copy.id) {
        return Some("has readers that ignore this opt-out: declare it there too");
    }
    (is_sql_copy && own.is_none()).then_some("takes this subject, so erasures delete rows there too")
}
