//! A recursive-descent parser, which checks types and the limits of the query text as it builds each node.

use super::scanner::Scanner;
use super::signature::{Signature, binary_problem};
use super::tree::{At, BinaryExpr, Call, Expr, LabelList, Modifiers, Operator, Selector, Shift, Subquery, Type};
use crate::error::{Error, Result, unsupported};
use crate::time::{MAX_TIME, from_seconds};
use series_model::{MatchOp, Matcher, NAME_LABEL};

const MAX_QUERY_BYTES: usize = 128 << 10;
/// Bounds the depth of the syntax tree.
const MAX_OPERATORS: usize = 1000;
const MAX_NESTING: usize = 128;
/// Bounds the parser's stack. Signs and `^` nest without parentheses.
const MAX_RECURSION: usize = 400;
const MAX_PATTERNS: usize = 128;
/// The keywords that cannot be metric names.
const RESERVED: [&str; 6] = ["atan2", "bool", "on", "ignoring", "group_left", "group_right"];
const MATCH_OPERATORS: [(&str, MatchOp); 4] =
    [("=~", MatchOp::Regex), ("!~", MatchOp::NotRegex), ("!=", MatchOp::NotEqual), ("=", MatchOp::Equal)];

pub(crate) fn parse(text: &str) -> Result<Expr> {
    Counter::new(MAX_QUERY_BYTES, "bytes").add(text.len())?;
    let mut parser = Parser {
        scanner: Scanner::new(text),
        operators: Counter::new(MAX_OPERATORS, "operators and parentheses"),
        nesting: Counter::new(MAX_NESTING, "levels of nesting"),
        recursion: Counter::new(MAX_RECURSION, "nested operators"),
        patterns: Counter::new(MAX_PATTERNS, "regular expressions"),
        is_in_duration: false,
    };
    let expr = parser.expression(0)?;
    if parser.scanner.is_done() { Ok(expr) } else { Err(parser.scanner.expected("an operator")) }
}

/// Parses a `match[]` parameter.
pub fn parse_selector(text: &str) -> Result<Vec<Matcher>> {
    match parse(text)? {
        Expr::Selector(selector) if selector.range.is_none() && selector.shift.is_empty() => Ok(selector.matchers),
        _ => Err(Scanner::new(text).expected(r#"only a series selector, such as up{job="api"}"#)),
    }
}

struct Counter {
    count: usize,
    limit: usize,
    unit: &'static str,
}

impl Counter {
    fn new(limit: usize, unit: &'static str) -> Self {
        Self { count: 0, limit, unit }
    }

    fn add(&mut self, amount: usize) -> Result<()> {
        self.count += amount;
        if self.count > self.limit {
            return Err(Error::Invalid(format!("the query has more than {} {}: split it into smaller queries", self.limit, self.unit)));
        }
        Ok(())
    }
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    operators: Counter,
    nesting: Counter,
    recursion: Counter,
    patterns: Counter,
    /// A modifier after a duration belongs to the selector before it.
    is_in_duration: bool,
}

impl Parser<'_> {
    /// Reads operands, and the operators between them that have at least this precedence.
    fn expression(&mut self, precedence: u8) -> Result<Expr> {
        self.recursion.add(1)?;
        let mut left = self.operand()?;
        while let Some(entry) = Operator::TABLE.iter().find(|entry| entry.2 >= precedence && self.scanner.sees(entry.1)) {
            left = self.binary(left, entry.0)?;
        }
        self.recursion.count -= 1;
        Ok(left)
    }

    fn binary(&mut self, left: Expr, operator: Operator) -> Result<Expr> {
        let start = self.scanner;
        self.scanner.require(operator.text())?;
        self.operators.add(1)?;
        let modifiers = self.modifiers()?;
        // Only `^` associates to the right.
        let right = self.expression(operator.precedence() + u8::from(operator != Operator::Power))?;
        let result = if left.is_scalar() && right.is_scalar() { Type::Scalar } else { Type::Vector };
        let binary = Box::new(BinaryExpr { operator, left, right, modifiers, result });
        binary_problem(&binary).map_or(Ok(Expr::Binary(binary)), |problem| Err(start.error(problem)))
    }

    fn modifiers(&mut self) -> Result<Modifiers> {
        let mut modifiers = Modifiers { returns_bool: self.scanner.accept("bool"), ..Modifiers::default() };
        if let Some(on) = self.label_list("on", "ignoring")? {
            (modifiers.on, modifiers.is_group_right) = (on, self.scanner.accept("group_right"));
            if modifiers.is_group_right || self.scanner.accept("group_left") {
                modifiers.copied = Some(if self.scanner.sees("(") { self.labels()? } else { Vec::new() });
            }
        }
        let mut ahead = self.scanner;
        if ["fill", "fill_left", "fill_right"].iter().any(|word| ahead.accept(word)) && ahead.sees("(") {
            return Err(unsupported("the experimental modifier fill"));
        }
        Ok(modifiers)
    }

    fn label_list(&mut self, inclusive: &str, exclusive: &str) -> Result<Option<LabelList>> {
        let is_inclusive = self.scanner.accept(inclusive);
        Ok(if is_inclusive || self.scanner.accept(exclusive) { Some(LabelList { names: self.labels()?, is_inclusive }) } else { None })
    }

    fn labels(&mut self) -> Result<Vec<String>> {
        self.list("(", ")", |parser| parser.scanner.label())
    }

    /// Items between commas, with an optional comma at the end.
    fn list<T>(&mut self, open: &str, close: &str, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        self.scanner.require(open)?;
        while !self.scanner.accept(close) {
            items.push(item(self)?);
            if !self.scanner.accept(",") && !self.scanner.sees(close) {
                return Err(self.scanner.expected(format_args!("\",\" or {close:?}")));
            }
        }
        Ok(items)
    }

    fn operand(&mut self) -> Result<Expr> {
        if self.scanner.sees("-") || self.scanner.sees("+") {
            self.operators.add(1)?;
            return self.signed(|parser| parser.expression(Operator::Power.precedence()));
        }
        let mut expr = self.primary()?;
        loop {
            match ["[", "offset", "@", "anchored", "smoothed"].into_iter().find(|token| self.scanner.sees(token)) {
                _ if self.is_in_duration => return Ok(expr),
                Some("[") => expr = self.brackets(expr)?,
                Some("offset" | "@") => self.shift(&mut expr)?,
                Some(word) => return Err(unsupported(format_args!("the experimental modifier {word}"))),
                None => return Ok(expr),
            }
        }
    }

    /// An optional sign, and then `inner`.
    fn signed(&mut self, inner: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        let start = self.scanner;
        let is_negative = !self.scanner.accept("+") && self.scanner.accept("-");
        match inner(self)? {
            expr if !is_negative => Ok(expr),
            Expr::Number { value, has_unit } => Ok(Expr::Number { value: -value, has_unit }),
            expr if matches!(expr.value_type(), Type::Scalar | Type::Vector) => Ok(Expr::Negation(Box::new(expr))),
            _ => Err(start.error("only a scalar or an instant vector can have a sign")),
        }
    }

    fn primary(&mut self) -> Result<Expr> {
        let start = self.scanner;
        if start.sees_number() {
            self.scanner.number()
        } else if start.sees_string() {
            self.scanner.string().map(Expr::Text)
        } else if start.sees("(") {
            let [inner] = <[Expr; 1]>::try_from(self.arguments()?).map_err(|_| start.expected("one expression in parentheses"))?;
            Ok(Expr::Parentheses(Box::new(inner)))
        } else if start.sees("{") {
            self.selector(None, start)
        } else {
            let word = self.scanner.word().filter(|_| !RESERVED.iter().any(|word| start.sees(word)));
            let word = word.ok_or_else(|| start.expected("an expression"))?;
            let has_grouping = (self.scanner.sees("by") || self.scanner.sees("without")) && Signature::of_aggregation(word).is_some();
            if has_grouping || self.scanner.sees("(") { self.call(word, start) } else { self.selector(Some(word), start) }
        }
    }

    fn arguments(&mut self) -> Result<Vec<Expr>> {
        self.scanner.require("(")?;
        self.nesting.add(1)?;
        self.operators.add(1)?;
        let (mut arguments, mut has_more) = (Vec::new(), !self.scanner.sees(")"));
        while has_more {
            arguments.push(self.expression(0)?);
            has_more = self.scanner.accept(",");
        }
        self.nesting.count -= 1;
        self.scanner.require(")").map(|()| arguments)
    }

    fn call(&mut self, word: &str, start: Scanner<'_>) -> Result<Expr> {
        let aggregation = Signature::of_aggregation(word);
        let is_aggregation = aggregation.is_some();
        let signature = aggregation.or_else(|| Signature::of_function(word));
        let signature = signature.ok_or_else(|| start.error(format_args!("unknown function with name '{word}'")))?;
        self.patterns.add(usize::from(word == "label_replace"))?;
        let mut grouping = self.label_list("by", "without")?;
        let arguments = self.arguments()?;
        if is_aggregation && grouping.is_none() {
            grouping = Some(self.label_list("by", "without")?.unwrap_or(LabelList { names: Vec::new(), is_inclusive: true }));
        }
        match signature.problem(&arguments) {
            Some(problem) => Err(start.error(problem)),
            None => Ok(Expr::Call(Box::new(Call { name: signature.name, arguments, grouping, result: signature.result }))),
        }
    }

    fn selector(&mut self, name: Option<&str>, start: Scanner<'_>) -> Result<Expr> {
        let mut matchers = if self.scanner.sees("{") { self.list("{", "}", Self::matcher)? } else { Vec::new() };
        if let Some(name) = name {
            if self.scanner.sees(".") {
                return Err(start.error(r#"a metric name with a dot needs braces and quotes, as in {"cpu.load"}"#));
            }
            if matchers.iter().any(|matcher| matcher.name() == NAME_LABEL) {
                return Err(start.error("the metric name must not be set twice"));
            }
            matchers.insert(0, Matcher::equal(NAME_LABEL, name));
        }
        if matchers.iter().all(Matcher::matches_empty) {
            return Err(start.error("vector selector must contain at least one non-empty matcher"));
        }
        Ok(Expr::Selector(Box::new(Selector { matchers, has_bare_name: name.is_some(), range: None, shift: Shift::default() })))
    }

    fn matcher(&mut self) -> Result<Matcher> {
        let start = self.scanner;
        let name = self.scanner.label()?;
        match MATCH_OPERATORS.into_iter().find(|(text, _)| self.scanner.accept(text)) {
            Some((_, op)) => {
                self.patterns.add(usize::from(matches!(op, MatchOp::Regex | MatchOp::NotRegex)))?;
                Matcher::new(name, op, self.scanner.string()?).map_err(|error| start.error(error))
            }
            None if start.sees_string() => Ok(Matcher::equal(NAME_LABEL, name)),
            None => Err(self.scanner.expected("=, !=, =~ or !~ after a plain or quoted label name")),
        }
    }

    /// The range of a selector, or a subquery.
    fn brackets(&mut self, expr: Expr) -> Result<Expr> {
        let start = self.scanner;
        self.scanner.require("[")?;
        let range = self.duration(|parser| parser.expression(0))?;
        let is_subquery = self.scanner.accept(":");
        let step = if is_subquery && !self.scanner.sees("]") { Some(self.duration(|parser| parser.expression(0))?) } else { None };
        self.scanner.require("]")?;
        match expr {
            _ if expr.value_type() != Type::Vector => Err(start.error("a range or a subquery must follow an instant vector")),
            inner if is_subquery => Ok(Expr::Subquery(Box::new(Subquery { inner, range, step, shift: Shift::default() }))),
            Expr::Selector(mut selector) if selector.shift.is_empty() => {
                selector.range = Some(range);
                Ok(Expr::Selector(selector))
            }
            _ => Err(start.error("a range must directly follow a selector: move it there, or write a subquery such as [5m:]")),
        }
    }

    fn duration(&mut self, read: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        let start = self.scanner;
        self.is_in_duration = true;
        let expr = read(self)?;
        self.is_in_duration = false;
        if expr.is_scalar() { Ok(expr) } else { Err(start.expected("a duration")) }
    }

    fn shift(&mut self, expr: &mut Expr) -> Result<()> {
        let start = self.scanner;
        let shift = match expr {
            Expr::Selector(selector) => &mut selector.shift,
            Expr::Subquery(subquery) => &mut subquery.shift,
            _ => return Err(start.error("offset and @ must directly follow a selector or a subquery")),
        };
        let is_repeated = if self.scanner.accept("offset") {
            shift.offset.replace(self.duration(Self::offset)?).is_some()
        } else {
            shift.at.replace(self.at()?).is_some()
        };
        if is_repeated { Err(start.error("offset and @ may each be set only once")) } else { Ok(()) }
    }

    /// As in Prometheus, arithmetic belongs to an offset only if that begins with a parenthesis.
    fn offset(&mut self) -> Result<Expr> {
        if self.scanner.sees("(") { self.expression(Operator::Add.precedence()) } else { self.signed(Self::primary) }
    }

    fn at(&mut self) -> Result<At> {
        self.scanner.require("@")?;
        let start = self.scanner;
        match self.signed(Self::primary)? {
            Expr::Call(call) if call.name == "start" => Ok(At::Start),
            Expr::Call(call) if call.name == "end" => Ok(At::End),
            Expr::Number { value, .. } if value.is_finite() && from_seconds(value.abs()) <= MAX_TIME => Ok(At::Time(from_seconds(value))),
            _ => Err(start.expected("start(), end(), or a timestamp of at most 10^12 seconds")),
        }
    }
}
