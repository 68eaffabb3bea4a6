//! Access privilege inquiry functions. The caller is the only role, and may read every object in the snapshot.

use super::context::Context;
use super::oid_aliases;
use super::signature::{Function, function};
use crate::catalog::objects::{Class, ROLE};
use crate::error::{Error, Result};
use crate::types::{ACLITEM_ARRAY, ANY, BOOL, CHAR, INT2, INT4, OID, Oid, REGCLASS};
use crate::value::Value;
use common::Reason;

/// An optional role, an object and a list of privileges. Roles and objects are names or OIDs.
const INQUIRY: &[Oid] = &[ANY; 3];
/// The bits of `UPDATE`, `INSERT` and `DELETE` in the result of `pg_relation_is_updatable`.
const ALL_WRITES: i32 = 4 | 8 | 16;
const LETTERS: [(char, &str); 6] = [('a', "INSERT"), ('r', "SELECT"), ('w', "UPDATE"), ('d', "DELETE"), ('U', "USAGE"), ('c', "CONNECT")];

pub(super) const FUNCTIONS: &[Function] = &[
    function("has_table_privilege has_any_column_privilege", INQUIRY, BOOL, on_table).requiring(2),
    function("has_column_privilege", &[ANY; 4], BOOL, on_column).requiring(3),
    function("has_schema_privilege", INQUIRY, BOOL, on_schema).requiring(2),
    function("has_database_privilege", INQUIRY, BOOL, |cx, a| on_any_object(cx, a, &["CONNECT"])).requiring(2),
    function("has_function_privilege", INQUIRY, BOOL, |cx, a| on_any_object(cx, a, &["EXECUTE"])).requiring(2),
    function("has_type_privilege has_language_privilege", INQUIRY, BOOL, |cx, a| on_any_object(cx, a, &["USAGE"])).requiring(2),
    function("has_sequence_privilege has_tablespace_privilege has_server_privilege", INQUIRY, BOOL, |cx, a| on_any_object(cx, a, &[]))
        .requiring(2),
    function("pg_has_role", INQUIRY, BOOL, |cx, a| Ok(is_caller(cx, &without_role(cx, a, 2)?[0]).into())).requiring(2),
    function("pg_column_is_updatable", &[REGCLASS, INT2, BOOL], BOOL, |cx, a| Ok(is_writable(cx, &a[0]).into())),
    function("pg_relation_is_updatable", &[REGCLASS, BOOL], INT4, |cx, a| Ok(if is_writable(cx, &a[0]) { ALL_WRITES } else { 0 }.into())),
    function("acldefault", &[CHAR, OID], ACLITEM_ARRAY, |cx, a| Ok(default_acl(cx, a[0].text()))),
];

fn is_writable(context: &Context<'_>, table: &Value) -> bool {
    context.objects.class(table.oid()).is_some_and(|class| class.relation.writable)
}

fn is_caller(context: &Context<'_>, role: &Value) -> bool {
    role.oid() == ROLE || role.text() == context.objects.identity.user
}

/// The last `count` arguments. A role before them must be the caller.
fn without_role<'a>(context: &Context<'_>, arguments: &'a [Value], count: usize) -> Result<&'a [Value]> {
    match arguments.split_at(arguments.len() - count) {
        ([role], _) if !is_caller(context, role) => Err(Error::undefined(Reason::UndefinedObject, "role", &role.to_string())),
        (_, rest) => Ok(rest),
    }
}

fn holds_any(held: &[&str], wanted: &Value) -> bool {
    wanted.text().split(',').any(|privilege| held.iter().any(|held| held.eq_ignore_ascii_case(privilege.trim())))
}

fn class<'a>(context: &Context<'a>, table: &Value) -> Result<Option<&'a Class>> {
    let oid = if let Value::Text(name) = table { oid_aliases::parse(context, name, REGCLASS)?.oid() } else { table.oid() };
    Ok(context.objects.class(oid))
}

fn on_any_object(context: &Context<'_>, arguments: &[Value], held: &[&str]) -> Result<Value> {
    Ok(holds_any(held, &without_role(context, arguments, 2)?[1]).into())
}

fn on_table(context: &mut Context<'_>, arguments: &[Value]) -> Result<Value> {
    let arguments = without_role(context, arguments, 2)?;
    Ok(class(context, &arguments[0])?.map(|class| holds_any(class.relation.privileges(), &arguments[1])).into())
}

fn on_column(context: &mut Context<'_>, arguments: &[Value]) -> Result<Value> {
    let arguments = without_role(context, arguments, 3)?;
    let Some(class) = class(context, &arguments[0])? else { return Ok(Value::Null) };
    match &arguments[1] {
        Value::Text(name) if class.columns().iter().all(|column| column.name != **name) => {
            Err(Error::undefined(Reason::UndefinedColumn, "column", name))
        }
        Value::Int(number) if !(1..=class.columns().len() as i64).contains(number) => Ok(Value::Null),
        _ => Ok(holds_any(class.relation.privileges(), &arguments[2]).into()),
    }
}

fn on_schema(context: &mut Context<'_>, arguments: &[Value]) -> Result<Value> {
    let arguments = without_role(context, arguments, 2)?;
    match &arguments[0] {
        Value::Text(name) if !context.objects.schemas.contains_key(&**name) => {
            Err(Error::undefined(Reason::InvalidSchemaName, "schema", name))
        }
        oid @ Value::Int(_) if context.objects.schema_name(oid.oid()).is_none() => Ok(Value::Null),
        _ => Ok(holds_any(&["USAGE"], &arguments[1]).into()),
    }
}

fn default_acl(context: &Context<'_>, object_kind: &str) -> Value {
    let letters = match object_kind {
        "r" => Some("r"),
        "d" => Some("c"),
        "n" | "T" | "l" => Some("U"),
        _ => None,
    };
    Value::array(letters.map(|letters| context.objects.acl_item(letters)))
}

/// The rows of `aclexplode` for one `aclitem`.
pub(super) fn explode(item: &Value) -> Vec<Value> {
    let without_quoted_names: String = item.text().split('"').step_by(2).collect();
    let letters = without_quoted_names.split(['=', '/']).nth(1).unwrap_or_default();
    let granted = LETTERS.into_iter().filter(|(letter, _)| letters.contains(*letter));
    granted.map(|(_, privilege)| Value::array([Value::from(ROLE), ROLE.into(), privilege.into(), false.into()])).collect()
}
