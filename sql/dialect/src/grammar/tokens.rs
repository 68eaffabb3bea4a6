//! Token rewrites, for the clauses that the parser library lacks and has no hook for.
//!
//! The result prints as SQL of the same meaning, and every token keeps its position in the text.
//!
//! | Written | Parsed |
//! |---|---|
//! | `TABLE t`, `FROM ONLY t` | `SELECT * FROM t`, `FROM t` |
//! | `a JOIN b JOIN c ON x ON y` | `a JOIN (b JOIN c ON x) ON y` |
//! | `a ASOF LEFT JOIN b ON x` | `a ASOF JOIN b MATCH_CONDITION (__asof_kind.left) ON x` |
//! | `(FROM t)` | `(SELECT * FROM t)` |
//! | `USING (a) AS j` | `USING (a, __join_alias.j)` |
//! | `USING <`, `USING >` | `ASC`, `DESC` |
//! | `FETCH FIRST n ROWS WITH TIES` | `LIMIT with_ties(CAST(n AS BIGINT))` |
//! | `GROUP BY DISTINCT a`, `GROUP BY ALL a` | `GROUP BY distinct_sets(), a`, `GROUP BY a` |
//! | `GROUPING SETS (a, GROUPING SETS (b))` | `GROUPING SETS (a, b)` |
//! | `'1 day'::interval PRECEDING` | `('1 day'::interval) PRECEDING` |
//! | `1 FOLLOWING EXCLUDE TIES` | `exclude_ties(1) FOLLOWING`; no argument means `UNBOUNDED`, and two mean `CURRENT ROW` |
//! | `(query) SEARCH DEPTH FIRST BY a SET s` | `(query ORDER BY search_depth_first(row(a), s))` |
//! | `(query) CYCLE a SET m TO x DEFAULT y USING p` | `(query ORDER BY cycle_detection(row(a), m, x, y, p))` |

use datafusion::sql::sqlparser::ast::Ident;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub(crate) const WITH_TIES: &str = "with_ties";
pub(super) const DISTINCT_SETS: &str = "distinct_sets";
pub(crate) const EXCLUDED_ROW: &str = "exclude_current_row";
pub(crate) const EXCLUDED_GROUP: &str = "exclude_group";
pub(crate) const EXCLUDED_TIES: &str = "exclude_ties";
pub(crate) const DEPTH_FIRST: &str = "search_depth_first";
pub(crate) const BREADTH_FIRST: &str = "search_breadth_first";
pub(crate) const JOIN_ALIAS: &str = "__join_alias";
pub(crate) const ASOF_KIND: &str = "__asof_kind";
pub(crate) const CYCLE: &str = "cycle_detection";

/// What can follow a complete `SELECT`.
const QUERY_END: &str = ")|;|union|intersect|except|order|limit|offset|fetch|for";

pub(super) fn rewrite(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut editor = Editor::new(&tokens);
    editor.nested_joins(0..editor.tokens.len());
    for at in 0..editor.tokens.len() {
        editor.edit(at);
    }
    let Editor { inserted, removed, .. } = editor;
    if inserted.is_empty() && removed.is_empty() {
        return tokens;
    }
    let (mut out, mut at) = (Vec::with_capacity(tokens.len()), 0);
    for token in tokens {
        if !is_significant(&token.token) {
            out.push(token);
            continue;
        }
        if let Some(text) = inserted.get(&at) {
            let added = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize().expect("inserted text has only words and punctuation");
            out.extend(added.into_iter().map(|added| TokenWithSpan::new(added, token.span)));
        }
        out.extend((!removed.contains(&at)).then_some(token));
        at += 1;
    }
    out
}

fn is_significant(token: &Token) -> bool {
    !matches!(token, Token::Whitespace(_))
}

/// Collects edits. Positions do not count white space.
struct Editor<'a> {
    tokens: Vec<&'a Token>,
    /// The position of each opening parenthesis's partner, and of every other token itself.
    ends: Vec<usize>,
    /// The text to put before a token.
    inserted: BTreeMap<usize, String>,
    removed: BTreeSet<usize>,
}

impl<'a> Editor<'a> {
    fn new(tokens: &'a [TokenWithSpan]) -> Self {
        let tokens: Vec<_> = tokens.iter().map(|token| &token.token).filter(|token| is_significant(token)).collect();
        let (mut ends, mut open): (Vec<_>, _) = ((0..tokens.len()).collect(), Vec::new());
        for (at, token) in tokens.iter().enumerate() {
            match token {
                Token::LParen => open.push(at),
                Token::RParen => ends[open.pop().unwrap_or(at)] = at,
                _ => {}
            }
        }
        Self { tokens, ends, inserted: BTreeMap::new(), removed: BTreeSet::new() }
    }

    /// An unquoted word or a punctuation mark. Before and after the text there is `;`.
    fn text(&self, at: usize) -> &'a str {
        match self.tokens.get(at) {
            Some(Token::Word(word)) if word.quote_style.is_none() => &word.value,
            Some(Token::LParen) => "(",
            Some(Token::RParen) => ")",
            Some(Token::Comma) => ",",
            Some(Token::Period) => ".",
            Some(Token::Lt) => "<",
            Some(Token::Gt) => ">",
            Some(Token::SemiColon) | None => ";",
            _ => "",
        }
    }

    /// Whether the tokens from `at` match a pattern such as `fetch first|next`.
    fn sees(&self, at: usize, pattern: &str) -> bool {
        let matches =
            |(step, choices): (usize, &str)| choices.split('|').any(|it| it.eq_ignore_ascii_case(self.text(at.wrapping_add(step))));
        pattern.split(' ').enumerate().all(matches)
    }

    fn follows(&self, at: usize, choices: &str) -> bool {
        self.sees(at.wrapping_sub(1), choices)
    }

    fn is_word(&self, at: usize) -> bool {
        matches!(self.tokens.get(at), Some(Token::Word(_)))
    }

    /// The positions in `range` that are not within further parentheses.
    fn outermost(&self, range: Range<usize>) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(range.start), |at| Some(self.ends.get(*at)? + 1)).take_while(move |at| *at < range.end)
    }

    fn replace(&mut self, range: Range<usize>, text: &str) {
        self.inserted.entry(range.start).or_default().push_str(text);
        self.removed.extend(range);
    }

    fn edit(&mut self, at: usize) {
        self.nested_joins(at + 1..self.ends[at]);
        if !self.is_word(at) || self.text(at.wrapping_sub(1)) == "." {
            return;
        }
        let next = at + 1;
        match self.text(at).to_ascii_lowercase().as_str() {
            "table" if self.is_table_query(at) => self.replace(at..next, "SELECT * FROM"),
            "from" if self.is_from_query(at) => self.replace(at..next, "SELECT * FROM"),
            "only" if self.follows(at, "from|join|table") && self.is_word(next) && !self.ends_relation(next) => self.replace(at..next, ""),
            "using" if self.sees(next, "<|>") && (self.sees(at + 2, QUERY_END) || self.sees(at + 2, ",|nulls|rows|range|groups")) => {
                self.replace(at..at + 2, if self.sees(next, "<") { "ASC" } else { "DESC" });
            }
            "using" if self.sees(next, "(") && self.sees(self.ends[next], ") as") && self.is_word(self.ends[next] + 2) => {
                let end = self.ends[next];
                let Token::Word(alias) = self.tokens[end + 2] else { return };
                let alias = Ident { quote_style: alias.quote_style.map(|_| '"'), ..Ident::new(&alias.value) };
                self.replace(end..end + 3, &format!(", {JOIN_ALIAS}.{alias})"));
            }
            "asof" if self.follows_operand(at) => self.asof_join(at),
            "search" | "cycle" if self.follows(at, ")") => self.search_and_cycle(at),
            "fetch" if self.sees(next, "first|next") => self.fetch(at),
            "group" if self.sees(next, "by distinct") => self.replace(at + 2..at + 3, &format!("{DISTINCT_SETS}(),")),
            "group" if self.sees(next, "by all") && !self.ends_relation(at + 3) => self.replace(at + 2..at + 3, ""),
            "grouping" if self.sees(next, "sets (") => self.grouping_sets(at + 2),
            "over" | "as" if self.sees(next, "(") && !self.sees(at + 2, "select|with|values|(") => self.window(next),
            _ => {}
        }
    }

    fn ends_relation(&self, at: usize) -> bool {
        self.sees(at, QUERY_END) || self.sees(at, "as|on|using|join|inner|cross|where|group|having|window|qualify|minus")
    }

    /// Whether `FROM` starts a query, as it may in DuckDB.
    fn is_from_query(&self, at: usize) -> bool {
        let before = at.wrapping_sub(1);
        self.follows(at, ";")
            || (self.follows(at, "(") && !self.follows(before, "trim"))
            || (self.follows(at, "all") && self.follows(before, "union|intersect|except"))
    }

    /// A column may be named `table`, but no name follows that.
    fn is_table_query(&self, at: usize) -> bool {
        let mut name = at + 1 + usize::from(self.sees(at + 1, "only"));
        while self.is_word(name) && self.sees(name + 1, ".") {
            name += 2;
        }
        // The inlining of a view adds an alias.
        let end = if self.sees(name + 1, "as") { name + 3 } else { name + 1 };
        let follows_clause = self.inserted.get(&at).is_some_and(|text| text.ends_with(')'));
        (follows_clause || self.follows(at, ";|(|)|union|intersect|except|all|distinct|explain|analyze|verbose"))
            && self.is_word(name)
            && !self.sees(at + 1, "isnull|notnull|from")
            && self.sees(end, QUERY_END)
    }

    /// A condition belongs to the last join that lacks one. Any later joins are that one's right side.
    fn nested_joins(&mut self, range: Range<usize>) {
        let (mut open, mut last, mut needs_condition, mut nested) = (Vec::new(), 0, true, Vec::new());
        for at in self.outermost(range).filter(|at| self.is_word(*at) && !self.follows(*at, ".|as")) {
            if self.sees(at, "select|where") {
                open.clear();
            } else if self.sees(at, "cross|natural join|inner|left|right|full") {
                needs_condition = false;
            } else if self.sees(at, "join") {
                last = at;
                open.extend(std::mem::replace(&mut needs_condition, true).then_some(at));
            } else if self.sees(at, "on") || self.sees(at, "using (") {
                nested.extend(open.pop().filter(|join| *join != last).map(|join| (join + 1, at)));
            }
        }
        for (start, end) in nested {
            self.replace(start..start, "(");
            self.replace(end..end, ")");
        }
    }

    /// Whether a table or a value ends before `at`, so that the word there cannot be a name.
    fn follows_operand(&self, at: usize) -> bool {
        match self.tokens.get(at.wrapping_sub(1)) {
            Some(Token::Word(_)) => !self.follows(at, "as|from|only|join|on|and|or|not|like|ilike"),
            Some(Token::RParen | Token::RBracket | Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_)) => true,
            _ => false,
        }
    }

    /// The library reads only the form with `MATCH_CONDITION`, which is a left join.
    fn asof_join(&mut self, at: usize) {
        let has_kind = self.sees(at + 1, "inner|left|right|full|semi|anti");
        let join = at + 1 + usize::from(has_kind) + usize::from(self.sees(at + 1, "left|right|full outer"));
        if !self.sees(join, "join") {
            return;
        }
        let ends_table = |at: &usize| self.sees(*at, "on|using|match_condition|join|)") && !self.follows(*at, ".|as");
        let Some(end) = self.outermost(join + 1..self.tokens.len()).find(ends_table) else { return };
        let (kind, has_constraint) = (if has_kind { self.text(at + 1) } else { "inner" }, self.sees(end, "on|using"));
        if has_constraint {
            self.replace(end..end, &format!("MATCH_CONDITION ({ASOF_KIND}.{kind})"));
        }
        if has_constraint || self.sees(at + 1, "left") {
            self.removed.extend(at + 1..join);
        }
    }

    /// The library reads only a literal count, and no `OFFSET` after it.
    fn fetch(&mut self, at: usize) {
        let count = at + 2;
        let Some(rows) = self.outermost(count..self.tokens.len()).take(3).find(|at| self.sees(*at, "row|rows|percent")) else { return };
        let default = if rows == count { "1" } else { "" };
        if self.sees(rows, "row|rows with ties") {
            self.replace(at..count, &format!("LIMIT {WITH_TIES}(CAST({default}"));
            self.replace(rows..rows + 3, "AS BIGINT))");
        } else if self.sees(rows, "row|rows only") && (rows > count + 1 || self.sees(rows + 2, "offset")) {
            self.replace(at..count, &format!("LIMIT {default}"));
            self.replace(rows..rows + 2, "");
        }
    }

    /// Moves the clauses that follow a CTE into its parentheses.
    fn search_and_cycle(&mut self, start: usize) {
        let mut at = start;
        for (words, name) in [("search depth first by", DEPTH_FIRST), ("search breadth first by", BREADTH_FIRST), ("cycle", CYCLE)] {
            let keys = at + words.split(' ').count();
            let mut set = keys + 1;
            while self.sees(set, ",") {
                set += 2;
            }
            // Each of the two marks is a constant of a few tokens.
            let last = if name == CYCLE { (set + 2..set + 20).find(|at| self.sees(*at, "using")) } else { Some(set) };
            let Some(last) = last.filter(|_| self.sees(at, words) && self.sees(set, "set")) else { continue };
            self.replace(at..keys, &format!("{} {name}(row(", if at == start { "ORDER BY" } else { ")," }));
            self.replace(set..set + 1, "),");
            for word in set + 2..=last {
                if self.sees(word, "to|default|using") {
                    self.replace(word..word + 1, ",");
                }
            }
            at = last + 2;
        }
        if at > start {
            self.replace(start - 1..start, "");
            self.replace(at..at, "))");
        }
    }

    fn grouping_sets(&mut self, open: usize) {
        for at in self.outermost(open + 1..self.ends[open]).collect::<Vec<_>>() {
            if self.sees(at, "grouping sets (") {
                self.removed.extend([at, at + 1, at + 2, self.ends[at + 2]]);
            }
        }
    }

    /// Rewrites the frame in the parentheses of a window definition.
    fn window(&mut self, open: usize) {
        let (mut start, mut has_frame) = (None, false);
        for at in self.outermost(open + 1..self.ends[open]).collect::<Vec<_>>() {
            if self.sees(at, "rows|range|groups") || (has_frame && self.sees(at, "between|and")) {
                (start, has_frame) = (Some(at + 1), true);
            } else if let Some(start) = start.take_if(|start| *start < at && self.sees(at, "preceding|following|row")) {
                self.bound(start..at);
            }
        }
    }

    /// `offset` is a bound without its last word.
    fn bound(&mut self, offset: Range<usize>) {
        let Range { start, end } = offset;
        let exclusions = [("current row", EXCLUDED_ROW), ("group", EXCLUDED_GROUP), ("ties", EXCLUDED_TIES), ("no others", "")];
        let exclusion = exclusions.into_iter().find(|(words, _)| self.sees(end + 1, &format!("exclude {words} )")));
        if let Some((words, _)) = exclusion {
            self.replace(end + 1..end + 2 + words.split(' ').count(), "");
        }
        // The library takes every offset that begins with a string for an interval literal.
        let is_string = matches!(self.tokens[start], Token::SingleQuotedString(_));
        let is_number = matches!(self.tokens[start], Token::SingleQuotedString(text) if text.trim().parse::<f64>().is_ok());
        let is_interval = is_string && self.is_word(start + 1) && !(is_number && offset.len() == 1);
        match exclusion.map_or("", |(_, name)| name) {
            "" if is_interval || !is_string => {}
            name if self.sees(start, "current row") => self.replace(start..end + 1, &format!("{name}(0, 0) PRECEDING")),
            name if self.sees(start, "unbounded preceding|following") => self.replace(offset, &format!("{name}()")),
            name => {
                self.replace(start..start, &format!("{name}({}", if is_interval { "INTERVAL" } else { "" }));
                self.replace(end..end, ")");
            }
        }
    }
}
