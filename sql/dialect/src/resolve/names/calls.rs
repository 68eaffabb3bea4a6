//! Function calls: arguments that are no column references, and the clauses in which aggregates and window functions may stand.

use crate::functions::json_arguments;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{argument_list, arguments, contains, each_expr, name_of, positional, take, unnamed};
use crate::resolve::scope::{Aggregate, Clause};
use crate::resolve::value_type::Type;
use common::{Error, Reason, Result};
use datafusion::logical_expr::Volatility;
use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArguments, Ident,
};
use datafusion::sql::sqlparser::tokenizer::Span;

impl Binder<'_> {
    pub(super) fn call(&mut self, expr: &mut Expr) -> Result<()> {
        let Expr::Function(function) = expr else { return Ok(()) };
        let name = name_of(&function.name);
        if let FunctionArguments::Subquery(query) = &mut function.args {
            self.value_subquery(query, 1)?;
            return Ok(());
        }
        let (references, windows) = (self.references.len(), self.level().window_calls);
        let before: Vec<(usize, usize)> = self.levels.iter().map(|level| (level.aggregates.len(), level.correlated.len())).collect();
        self.arguments(&name, function)?;
        self.call_clauses(function)?;
        if name == "nullif"
            && let Some(case) = self.json_nullif(function)?
        {
            *expr = case;
            return Ok(());
        }
        // DataFusion's function takes only text.
        if name == "octet_length" && arguments(function).iter().any(|value| self.type_of(value) == Type::Bytes) {
            function.name = vec![Ident::new("length")].into();
        }
        self.convert_arguments(&name, arguments(function))?;
        let has_window = self.level().window_calls > windows;
        if function.over.is_some() {
            self.add_window_call(&name, has_window)?;
            return self.convert_shift_default(&name, expr);
        }
        if !self.is_aggregate(function) {
            return self.check_scalar_call(&name, function);
        }
        // An aggregate belongs to the innermost query whose columns it reads.
        let depth = self.depth();
        let owner = self.references[references..].iter().map(|origin| origin.level).filter(|level| *level <= depth).max().unwrap_or(depth);
        let (level, (aggregates, correlated)) = (&mut self.levels[owner], before[owner]);
        if has_window || level.aggregates.len() > aggregates {
            let message = format!("the aggregate function {name} cannot contain an aggregate or a window function: use a subquery");
            return Err(Reason::GroupingError.error(message));
        }
        if !level.clause.follows_grouping() {
            return Err(misplaced_aggregate(level.clause));
        }
        level.correlated.truncate(correlated);
        level.aggregates.push(Aggregate { call: expr.clone(), is_in_subquery: owner < depth });
        Ok(())
    }

    fn arguments(&mut self, name: &str, function: &mut Function) -> Result<()> {
        let (keywords, builds_json) = (self.keyword_arguments(name, function), !json_arguments(function).is_empty());
        let FunctionArguments::List(list) = &mut function.args else { return Ok(()) };
        let counts_rows = name == "count" && list.duplicate_treatment != Some(DuplicateTreatment::Distinct);
        list.args.iter_mut().for_each(|arg| normalize(name, arg));
        if name == "row" {
            let mut fields = positional(&mut list.args).into_iter().map(take).collect();
            self.row(&mut fields)?;
            list.args = fields.into_iter().map(unnamed).collect();
            return Ok(());
        }
        for arg in &mut list.args {
            let (FunctionArg::Unnamed(arg) | FunctionArg::Named { arg, .. } | FunctionArg::ExprNamed { arg, .. }) = arg;
            let FunctionArgExpr::Expr(value) = arg else { continue };
            if matches!(value, Expr::Identifier(word) if keywords.contains(&word.span)) {
                continue;
            }
            let row = self.whole_row(value)?;
            let is_always_there = row.is_some_and(|found| !self.relation(found).is_padded && found.origin.level == self.depth());
            match row {
                Some(_) if counts_rows && is_always_there => *arg = FunctionArgExpr::Wildcard,
                Some(found) if counts_rows => *value = self.presence(found),
                Some(found) if builds_json => *value = self.record(found, "json_row")?,
                _ => each_expr(value, &mut |value| self.expr(value))?,
            }
        }
        Ok(())
    }

    fn call_clauses(&mut self, function: &mut Function) -> Result<()> {
        if let FunctionArguments::List(list) = &mut function.args {
            each_expr(&mut list.clauses, &mut |key| self.expr(key))?;
            self.flatten_sort_keys(list);
        }
        each_expr(&mut function.within_group, &mut |key| self.expr(key))?;
        function.filter.iter_mut().try_for_each(|condition| self.expr_of_type(condition, &Type::Bool))?;
        function.over.iter_mut().try_for_each(|window| self.window(window))
    }

    /// The places of the arguments that are units of time, like `day` in `datediff(day, a, b)`. Lowering consumes them.
    fn keyword_arguments(&self, name: &str, function: &Function) -> Vec<Span> {
        if !["date", "time", "last_day"].iter().any(|part| name.contains(part)) {
            return Vec::new();
        }
        let mut call = outline(function);
        let word = |value: &mut Expr| if let Expr::Identifier(word) = value { Some(word.span) } else { None };
        let words: Vec<Span> = arguments(&mut call).into_iter().filter_map(word).filter(|span| *span != Span::empty()).collect();
        let Some(Ok((lowered, _))) = (!words.is_empty()).then(|| self.lowered(Expr::Function(call))) else { return Vec::new() };
        words.into_iter().filter(|span| !contains(&lowered, |part| matches!(part, Expr::Identifier(word) if word.span == *span))).collect()
    }

    /// Whether a call without `OVER` aggregates rows. Some names, such as `count_if`, only stand for calls of an aggregate.
    pub(in crate::resolve) fn is_aggregate(&self, function: &Function) -> bool {
        let state = self.provider.state;
        let is_registered = |function: &Function| state.aggregate_functions().contains_key(&name_of(&function.name));
        let lowers_to_aggregate =
            |(lowered, _): (Expr, _)| contains(&lowered, |part| matches!(part, Expr::Function(call) if is_registered(call)));
        !state.scalar_functions().contains_key(&name_of(&function.name))
            && (is_registered(function) || self.lowered(Expr::Function(outline(function))).is_ok_and(lowers_to_aggregate))
    }

    pub(in crate::resolve) fn is_volatile(&self, expr: &Expr) -> bool {
        let Expr::Function(call) = expr else { return false };
        let name = name_of(&call.name);
        let function = self.provider.state.scalar_functions().get(&name);
        function.map_or(name.ends_with("uuid"), |function| function.signature().volatility == Volatility::Volatile)
    }

    fn add_window_call(&mut self, name: &str, contains_another: bool) -> Result<()> {
        if self.provider.state.scalar_functions().contains_key(name) {
            return Err(Reason::WrongObjectType.error(format!("{name} is not a window function or an aggregate: remove OVER")));
        }
        let level = self.level_mut();
        level.window_calls += 1;
        match level.clause {
            Clause::Output if contains_another => Err(misplaced_window("another window function")),
            Clause::Output => Ok(()),
            clause => Err(misplaced_window(clause.name())),
        }
    }

    /// The planner would ignore the clauses of an aggregate on a scalar function.
    fn check_scalar_call(&self, name: &str, function: &Function) -> Result<()> {
        let state = self.provider.state;
        if state.window_functions().contains_key(name) && function.within_group.is_empty() {
            return Err(Reason::WrongObjectType.error(format!("the window function {name} needs an OVER clause")));
        }
        if state.scalar_functions().contains_key(name) && (function.filter.is_some() || !function.within_group.is_empty()) {
            return Err(Reason::WrongObjectType.error(format!("{name} is not an aggregate function: remove FILTER or WITHIN GROUP")));
        }
        Ok(())
    }
}

/// Turns `t.*` into an expression, and names the fields of `struct_pack(a)` before `a` is replaced by its value.
fn normalize(function: &str, arg: &mut FunctionArg) {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
            *arg = unnamed(Expr::QualifiedWildcard(name.clone(), AttachedToken::empty()));
        }
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(name))) if function == "struct_pack" => {
            let value = FunctionArgExpr::Expr(Expr::Identifier(name.clone()));
            *arg = FunctionArg::Named { name: name.clone(), arg: value, operator: FunctionArgOperator::Assignment };
        }
        _ => {}
    }
}

/// A call with a dummy column in place of each argument that is computed.
fn outline(function: &Function) -> Function {
    let mut call = function.clone();
    for arg in argument_list(&mut call).into_iter().flatten() {
        let (FunctionArg::Unnamed(arg) | FunctionArg::Named { arg, .. } | FunctionArg::ExprNamed { arg, .. }) = arg;
        if !matches!(arg, FunctionArgExpr::Expr(Expr::Identifier(_) | Expr::Value(_)) | FunctionArgExpr::Wildcard) {
            *arg = FunctionArgExpr::Expr(Expr::Identifier(Ident::new("__argument")));
        }
    }
    call
}

pub(super) fn misplaced_aggregate(clause: Clause) -> Error {
    Reason::GroupingError.error(format!("aggregate functions are not allowed in {}: use HAVING, or a subquery", clause.name()))
}

pub(super) fn misplaced_window(place: &str) -> Error {
    Reason::WindowingError.error(format!("window functions are not allowed in {place}: use QUALIFY, or a subquery"))
}
