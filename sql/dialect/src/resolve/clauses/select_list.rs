//! The select list: expands wildcards, and gives each column a name and a type.

use super::{implicit_names, repeated_names};
use crate::resolve::binder::{Binder, may_follow_from_syntax};
use crate::resolve::nodes::{aliased, as_reference, field, is_call_of, normalized, unique, unnested};
use crate::resolve::scope::{Column, Item, Origin, Output};
use crate::resolve::value_type::Type;
use common::{Reason, Result};
use datafusion::arrow::datatypes::{DataType, FieldRef, Fields};
use datafusion::sql::sqlparser::ast::{
    Distinct, ExcludeSelectItem, Expr, GroupByExpr, Ident, OrderBy, OrderByKind, Select, SelectItem,
    SelectItemQualifiedWildcardKind as Wildcard, WildcardAdditionalOptions,
};
use std::collections::HashSet;
use std::rc::Rc;

impl Binder<'_> {
    pub(super) fn select_list(&mut self, select: &mut Select, order_by: Option<&OrderBy>, is_result: bool) -> Result<Vec<Item>> {
        let names: Vec<Option<String>> = select.projection.iter().map(implicit_names::column_name).collect();
        repeated_names::name_repeated_columns(select);
        repeated_names::name_sorted_casts(select, order_by);
        let mut items = Vec::new();
        let is_fixed =
            has_ordinals(select, order_by) || select.distinct == Some(Distinct::Distinct) || self.levels[self.depth() - 1].binds_operands;
        for (item, name) in std::mem::take(&mut select.projection).into_iter().zip(names) {
            let name = name.unwrap_or_default();
            match item {
                SelectItem::UnnamedExpr(expr) => items.extend(self.item(expr, &name, None, true).map(|item| self.unnest_struct(item))?),
                SelectItem::ExprWithAlias { expr, alias } => items.push(self.item(expr, &name, Some(normalized(&alias)), !is_result)?),
                SelectItem::Wildcard(options) => {
                    let columns = self.all_columns()?;
                    self.list_wildcard(None, &options, &columns, is_fixed);
                    items.extend(self.wildcard(columns, options)?);
                }
                SelectItem::QualifiedWildcard(Wildcard::ObjectName(name), options) => {
                    let columns = self.columns_of(&name)?;
                    self.list_wildcard(name.0.first().and_then(|part| part.as_ident()), &options, &columns, is_fixed);
                    items.extend(self.wildcard(columns, options)?);
                }
                SelectItem::QualifiedWildcard(Wildcard::Expr(_), _) | SelectItem::ExprWithAliases { .. } => {
                    return Err(Reason::FeatureNotSupported.error("a select item with several columns is not supported: select each field"));
                }
            }
        }
        make_distinct(&mut items);
        Ok(items)
    }

    fn item(&mut self, mut expr: Expr, name: &str, alias: Option<String>, needs_type: bool) -> Result<Item> {
        let is_name = matches!(unnested(&expr), Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        let (aggregates, windows) = (self.level().aggregates.len(), self.level().window_calls);
        self.expr(&mut expr)
            .map_err(|error| self.lowered(expr.clone()).err().filter(|_| may_follow_from_syntax(&error)).unwrap_or(error))?;
        let alias = alias.or_else(|| (is_name && !matches!(unnested(&expr), Expr::CompoundFieldAccess { .. })).then(|| name.to_owned()));
        let (ty, planned) = match &alias {
            Some(alias) => (if needs_type { self.type_of(&expr) } else { Type::Undetermined }, alias.clone()),
            None => self.type_and_name(&expr),
        };
        let source = self.bound_column(&expr).map(|(_, column)| &column.output).filter(|source| source.planned == planned);
        let label = source.map_or(&planned, |source| &source.label).clone();
        let output = Output { planned, label, is_record: self.is_record(&expr), ..Output::new(name, ty) };
        let (has_aggregate, has_window) = (self.level().aggregates.len() > aggregates, self.level().window_calls > windows);
        Ok(Item { expr, output, has_alias: alias.is_some(), has_aggregate, has_window })
    }

    /// `unnest` of a struct is one column for each field.
    fn unnest_struct(&self, item: Item) -> Vec<Item> {
        let Some((value, fields)) = self.unnested_struct(&item.expr) else { return vec![item] };
        let (_, prefix) = self.type_and_name(value);
        let column = |member: &FieldRef| Item {
            expr: field(value.clone(), std::slice::from_ref(member.name())),
            output: Output::new(&format!("{prefix}.{}", member.name()), Type::of(member)),
            has_alias: true,
            ..item
        };
        fields.iter().map(column).collect()
    }

    fn unnested_struct<'e>(&self, expr: &'e Expr) -> Option<(&'e Expr, Fields)> {
        let (_, args) = crate::grammar::template::plain_call(expr).filter(|_| is_call_of(expr, &["unnest"]))?;
        let value = *args.first()?;
        if let Type::Other(DataType::Struct(fields)) = self.type_of(value) { Some((value, fields)) } else { None }
    }

    fn all_columns(&self) -> Result<Vec<(Origin, Rc<Column>)>> {
        if self.level().namespaces.is_empty() {
            return Err(Reason::SyntaxError.error("SELECT * with no tables specified is not valid: add FROM"));
        }
        Ok(self.visible_columns(self.depth()).map(|(origin, column)| (origin, column.clone())).collect())
    }

    fn wildcard(&mut self, mut columns: Vec<(Origin, Rc<Column>)>, options: WildcardAdditionalOptions) -> Result<Vec<Item>> {
        let all = columns.clone();
        for path in excluded(&options) {
            let name = path.last().map(normalized).unwrap_or_default();
            let qualified = if path.len() > 1 { Some(self.reference(&path)?) } else { None };
            let is_excluded = |column: &Column| match &qualified {
                Some(value) => column.value == *value,
                None => has_name(&column.output, &name) || has_name(&column.output, &path[0].value),
            };
            if !all.iter().any(|(_, column)| is_excluded(column)) {
                return Err(self.undefined_column(&[name]));
            }
            columns.retain(|(_, column)| !is_excluded(column));
            if columns.is_empty() {
                return Err(Reason::SyntaxError.error("* excludes every column: select the columns that you need"));
            }
        }
        let replacements: Vec<_> = options.opt_replace.into_iter().flat_map(|replace| replace.items).collect();
        let item = |(origin, column): (Origin, Rc<Column>)| {
            let output = column.output.clone();
            let replaces = |name: &Ident| has_name(&output, &normalized(name)) || has_name(&output, &name.value);
            match replacements.iter().find(|replacement| replaces(&replacement.column_name)) {
                Some(replacement) => self.item(replacement.expr.clone(), &output.name, Some(output.planned.clone()), true),
                None => Ok(Item { expr: self.read(origin, &column), output, has_alias: true, has_aggregate: false, has_window: false }),
            }
        };
        columns.into_iter().map(item).collect()
    }
}

/// The planner needs distinct names. To it, the column `x` of `t` also has the name `t.x`, and so does a cast of that column.
fn make_distinct(items: &mut [Item]) {
    let is_plain = |item: &Item| as_reference(&item.expr).is_some_and(|(_, name)| name == item.output.planned);
    let labels = items.iter().filter(|item| is_plain(item) && item.output.label != item.output.planned);
    let mut taken: HashSet<String> = labels.map(|item| item.output.label.clone()).collect();
    let wanted: HashSet<String> = items.iter().map(|item| item.output.planned.clone()).collect();
    for item in items {
        if taken.contains(&item.output.planned) {
            let (separator, first) = if is_plain(item) { (':', 1) } else { ('_', 2) };
            item.output.result_name = is_plain(item).then(|| item.output.planned.clone());
            item.output.planned = unique(&item.output.planned, separator, first, |name| taken.contains(name) || wanted.contains(name));
            item.has_alias = true;
        }
        taken.insert(item.output.planned.clone());
    }
}

/// Whether `EXCLUDE` or `REPLACE` means this column. Of the columns `a` and `a_2`, the name `a` means only the first.
fn has_name(output: &Output, name: &str) -> bool {
    let is_repetition = output.planned.strip_prefix(name).is_some_and(|suffix| suffix.starts_with([':', '_']));
    output.planned == name || (output.name == name && !is_repetition)
}

/// The columns of `EXCLUDE` and `EXCEPT`.
fn excluded(options: &WildcardAdditionalOptions) -> Vec<Vec<Ident>> {
    let exclude = match &options.opt_exclude {
        Some(ExcludeSelectItem::Single(name)) => std::slice::from_ref(name),
        Some(ExcludeSelectItem::Multiple(names)) => names,
        None => &[],
    };
    let except = options.opt_except.iter().flat_map(|except| std::iter::once(&except.first_element).chain(&except.additional_elements));
    let exclude = exclude.iter().map(|name| name.0.iter().filter_map(|part| part.as_ident().cloned()).collect());
    exclude.chain(except.map(|name| vec![name.clone()])).collect()
}

/// The select list for the planner. `names_all` gives each item an alias, also where the planner would choose the same name.
pub(super) fn projection(items: &[Item], names_all: bool) -> Vec<SelectItem> {
    let item = |item: &Item| match item.has_alias || names_all {
        true => aliased(item.expr.clone(), &item.output.planned),
        false => SelectItem::UnnamedExpr(item.expr.clone()),
    };
    items.iter().map(item).collect()
}

/// Whether a clause may name a select item by its position.
fn has_ordinals(select: &Select, order_by: Option<&OrderBy>) -> bool {
    let may_be_ordinal = |key: &Expr| {
        matches!(key, Expr::Value(_) | Expr::Nested(_) | Expr::Tuple(_) | Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_))
    };
    matches!(order_by, Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) if keys.iter().any(|key| may_be_ordinal(&key.expr)))
        || matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.iter().any(may_be_ordinal))
        || matches!(&select.distinct, Some(Distinct::On(keys)) if keys.iter().any(may_be_ordinal))
}
