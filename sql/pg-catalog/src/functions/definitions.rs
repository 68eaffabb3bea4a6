//! Catalog information functions: the names, definitions, comments and visibility of objects.

use super::context::Context;
use super::oid_aliases::{find, type_name};
use super::signature::{Function, function};
use crate::catalog::Column;
use crate::catalog::objects::Class;
use crate::error::Result;
use crate::identifier;
use crate::types::{self, ANY, BOOL, INT4, NAME, OID, REGCLASS, REGNAMESPACE, REGPROC, REGROLE, REGTYPE, TEXT, TEXT_ARRAY, TYPES};
use crate::value::Value;

/// These describe kinds of objects that do not exist here. PostgreSQL also returns NULL for an OID without an object.
const OF_ABSENT_OBJECTS: &str = "pg_get_triggerdef pg_get_ruledef pg_get_partkeydef pg_get_partition_constraintdef \
    pg_get_statisticsobjdef pg_get_statisticsobjdef_columns pg_get_serial_sequence pg_get_functiondef pg_get_function_result \
    pg_get_function_arguments pg_get_function_identity_arguments pg_get_function_sqlbody pg_relation_filepath shobj_description";
/// All objects of these kinds are in `pg_catalog`.
const ALWAYS_VISIBLE: &str = "pg_function_is_visible pg_collation_is_visible pg_opclass_is_visible pg_operator_is_visible \
    pg_opfamily_is_visible pg_conversion_is_visible pg_statistics_obj_is_visible pg_ts_config_is_visible pg_ts_dict_is_visible \
    pg_ts_parser_is_visible pg_ts_template_is_visible";

pub(super) const FUNCTIONS: &[Function] = &[
    function("format_type", &[OID, INT4], TEXT, |cx, a| Ok(a[0].non_null().map(|ty| format_type(cx, ty, &a[1])).into())).called_on_null(),
    function("oidvectortypes", &[types::OIDVECTOR], TEXT, |cx, a| {
        Ok(a[0].items().iter().map(|ty| format_type(cx, ty, &Value::Null)).collect::<Vec<_>>().join(", ").into())
    }),
    function("parse_ident", &[TEXT], TEXT_ARRAY, |_, a| Ok(Value::array(identifier::split(a[0].text(), '.')))),
    function("to_regclass", &[TEXT], REGCLASS, |cx, a| Ok(find(cx, a[0].text(), REGCLASS).into())),
    function("to_regtype", &[TEXT], REGTYPE, |cx, a| Ok(find(cx, a[0].text(), REGTYPE).into())),
    function("to_regnamespace", &[TEXT], REGNAMESPACE, |cx, a| Ok(find(cx, a[0].text(), REGNAMESPACE).into())),
    function("to_regrole", &[TEXT], REGROLE, |cx, a| Ok(find(cx, a[0].text(), REGROLE).into())),
    function("to_regproc", &[TEXT], REGPROC, |cx, a| Ok(find(cx, a[0].text(), REGPROC).into())),
    function("pg_table_is_visible", &[OID], BOOL, |cx, a| Ok(cx.objects.class(a[0].oid()).map(|class| cx.is_visible(class)).into())),
    function("pg_type_is_visible", &[OID], BOOL, type_is_visible),
    function(ALWAYS_VISIBLE, &[OID], BOOL, |_, _| Ok(true.into())),
    function("obj_description", &[OID, NAME], TEXT, |cx, a| {
        let of_relation = relation(cx, &a[0]).and_then(|class| class.relation.comment.as_ref());
        Ok(of_relation.or(cx.objects.schema_comments.get(&a[0].oid())).into())
    })
    .requiring(1),
    function("col_description", &[OID, INT4], TEXT, |cx, a| {
        Ok(relation(cx, &a[0]).and_then(|class| column(class, &a[1])?.comment.as_ref()).into())
    }),
    function("pg_get_expr", &[ANY; 3], TEXT, |_, a| Ok(a[0].text().into())).requiring(2),
    function("pg_get_viewdef", &[REGCLASS, ANY], TEXT, |cx, a| {
        Ok(relation(cx, &a[0]).and_then(|class| class.relation.view_definition.as_deref()).map(terminated).into())
    })
    .requiring(1),
    function("pg_get_indexdef", &[OID, INT4, BOOL], TEXT, |cx, a| Ok(index_definition(cx, &a[0], a.get(1)).into())).requiring(1),
    function("pg_get_constraintdef", &[OID, BOOL], TEXT, |cx, a| Ok(cx.objects.constraint_definition(a[0].oid()).into())).requiring(1),
    function("pg_indexam_has_property", &[OID, TEXT], BOOL, |_, a| {
        Ok(matches!(a[1].text(), "can_order" | "can_unique" | "can_multi_col").into())
    }),
    function("pg_index_column_has_property", &[REGCLASS, INT4, TEXT], BOOL, |_, a| {
        Ok(matches!(a[2].text(), "asc" | "nulls_last" | "orderable" | "returnable").into())
    }),
    function(OF_ABSENT_OBJECTS, &[ANY; 3], TEXT, |_, _| Ok(Value::Null)).requiring(1),
    function("_pg_char_max_length", &[OID, INT4], INT4, |_, a| Ok(types::max_length(a[0].oid(), a[1].int()).into())),
    function("_pg_numeric_precision", &[OID, INT4], INT4, |_, a| Ok(types::precision(a[0].oid(), a[1].int()).into())),
    function("_pg_numeric_scale", &[OID, INT4], INT4, |_, a| Ok(types::scale(a[0].oid(), a[1].int()).into())),
    function("_pg_datetime_precision", &[OID, INT4], INT4, |_, a| Ok(types::datetime_precision(a[0].oid()).into())),
    // These take rows of `pg_attribute` and `pg_type`. The second matters only for domains, which do not exist here.
    function("_pg_truetypid", &[ANY, ANY], OID, |_, a| Ok(integer_field(&a[0], "atttypid").into())),
    function("_pg_truetypmod", &[ANY, ANY], INT4, |_, a| Ok(integer_field(&a[0], "atttypmod").into())),
];

/// PostgreSQL ends the SQL of a view with a semicolon, and `pg_dump` removes the last character unseen.
fn terminated(sql: &str) -> String {
    let sql = sql.trim_end().trim_end_matches(';');
    match sql.lines().last() {
        None => String::new(),
        Some(line) if line.contains("--") => format!("{sql}\n;"),
        Some(_) => format!("{sql};"),
    }
}

fn format_type(context: &Context<'_>, ty: &Value, modifier: &Value) -> String {
    type_name(context, ty.oid(), modifier.non_null().map_or(-1, Value::int)).unwrap_or_else(|| "???".to_owned())
}

fn type_is_visible(context: &mut Context<'_>, arguments: &[Value]) -> Result<Value> {
    let ty = arguments[0].oid();
    Ok(TYPES.get(&ty).map(|_| true).or_else(|| context.objects.class_of_row_type(ty).map(|class| context.is_visible(class))).into())
}

fn relation<'a>(context: &Context<'a>, oid: &Value) -> Option<&'a Class> {
    context.objects.class(oid.oid()).filter(|class| !class.is_index())
}

fn column<'a>(class: &'a Class, number: &Value) -> Option<&'a Column> {
    class.columns().get(usize::try_from(number.int() - 1).ok()?).copied()
}

/// The whole definition, or that of one column.
fn index_definition(context: &Context<'_>, oid: &Value, number: Option<&Value>) -> Option<String> {
    let index = context.objects.class(oid.oid()).filter(|class| class.is_index())?;
    Some(match number.filter(|number| number.int() != 0) {
        Some(number) => column(index, number).map(|column| identifier::quote(&column.name)).unwrap_or_default(),
        None => index.index_definition(),
    })
}

fn integer_field(row: &Value, name: &str) -> Option<i64> {
    let Value::Record(record) = row else { return None };
    record.0.iter().zip(&record.1).find(|(field, _)| *field == name).and_then(|(_, value)| value.non_null()).map(Value::int)
}
