//! Random queries whose results do not depend on the order in which rows are read.

use super::values::{self, ATTRIBUTE, Generator, type_of};
use common::value::ValueType;

const COMPARISONS: [&str; 7] = ["=", "=", "<>", "<", "<=", ">", ">="];

/// What a query may refer to.
pub struct Relation {
    pub name: String,
    /// All columns but `attrs`.
    pub columns: Vec<String>,
    /// The columns of the row key, in order.
    pub key: Vec<&'static str>,
    pub has_attributes: bool,
}

pub struct Queries<'a> {
    pub random: &'a mut Generator,
    pub table: &'a Relation,
}

impl Queries<'_> {
    /// Every row and column.
    pub fn full_scan(&self) -> String {
        let attributes = if self.table.has_attributes { ", attrs" } else { "" };
        format!("select {}{attributes} from {}", self.table.columns.join(", "), self.table.name)
    }

    /// A predicate on a key part that no key range can express, so that tablets evaluate it on every block.
    pub fn key_predicate(&mut self) -> String {
        let part = self.random.pick(&self.table.key);
        format!("select count(*) from {} where {part} <> {}", self.table.name, self.literal(part))
    }

    /// Queries of a raw table that take the shortcuts of scans: a top-N threshold, block statistics, text tests and attribute hints.
    /// A top N of a small table gets its threshold only if it has no ties, so it also sorts by the row key.
    pub fn shortcuts(&self) -> Vec<String> {
        let queries = [
            "select id, s from $ order by m desc, KEY limit 7",
            "select id, who, day from $ order by m desc nulls last, KEY limit 7",
            "select id from $ where b order by n, KEY limit 3 offset 2",
            "select id, u from $ order by at desc, KEY limit 5",
            "select name, id from (select who as name, id from $) t order by name, id limit 9",
            "select count(*), count(n), min(n), max(n), min(day), max(seen), count(s), max(m) from $",
            "select sum(m), min(m), count(m) from $ where day >= date '1900-01-01' and id not in (1, 2, 3, 4)",
            "select id, who, m, day from $ where s like '%text-3' and who not like '_'",
            "select id from $ where (j->>'k') = 'a'",
            "select min(f), max(f), count(f) from $",
            "select b, min(f), max(f) from $ where id between 20 and 170 group by b",
            "select id from $ where (who = 'a' and n = 1) or (who in ('b', 'ab') and b) or (n = 2 and who = '')",
            "select l.id from $ l join (select distinct n from $ where n between 2 and 255) r on l.n = r.n where l.s like '%t-t%-3'",
            "select id, attrs->>'extra' as x, attrs->>'none' as y from $",
        ];
        let (table, key) = (self.table, self.table.key.join(", "));
        queries.iter().filter(|_| table.has_attributes).map(|sql| sql.replace('$', &table.name).replace("KEY", &key)).collect()
    }

    pub fn random(&mut self) -> String {
        let from = format!("from {} where {}", self.table.name, self.filter());
        match self.random.pick(&[0, 0, 1, 2, 3, 3, 3, 4, 5]) {
            0 => format!("select {} {from}", self.list(1, 4, Self::scalar)),
            1 => format!("select distinct {} {from}", self.list(1, 2, Self::scalar)),
            2 => format!("select {} {from}", self.list(1, 3, Self::aggregate)),
            3 => self.grouped(&from),
            4 => self.top(&from),
            _ => format!("select count(*) from (select {} {from} limit {})", self.column(), self.random.pick(&[1, 7, 1000])),
        }
    }

    fn grouped(&mut self, from: &str) -> String {
        let mut keys = vec![self.scalar(), self.scalar()];
        // A cast has the name of its operand, and keys need distinct names.
        let same_name = keys[0].trim_end_matches("::date") == keys[1].trim_end_matches("::date");
        keys.truncate(if same_name { 1 } else { self.random.pick(&[1, 2]) });
        let keys = keys.join(", ");
        format!("select {keys}, {} {from} group by {keys}", self.list(1, 3, Self::aggregate))
    }

    /// Sorted by every output column, so that ties are equal rows.
    fn top(&mut self, from: &str) -> String {
        let columns = self.table.key[..self.random.pick(&[1, self.table.key.len()])].to_vec();
        let order: Vec<_> = columns.iter().map(|column| format!("{column} {}", self.random.pick(&["asc", "desc"]))).collect();
        format!("select {} {from} order by {} limit {}", columns.join(", "), order.join(", "), self.random.pick(&[1, 20]))
    }

    /// A select list with distinct names.
    fn list(&mut self, least: usize, most: usize, item: fn(&mut Self) -> String) -> String {
        let count = self.random.pick(&(least..=most).collect::<Vec<_>>());
        (0..count).map(|at| format!("{} as c{at}", item(self))).collect::<Vec<_>>().join(", ")
    }

    fn aggregate(&mut self) -> String {
        let column = self.column();
        let call = match (self.random.pick(&[0, 1, 2, 3, 4, 5]), type_of(&column)) {
            (0, _) => "count(*)".into(),
            (1, _) => format!("count({column})"),
            // Which of 0 and -0 is the extreme, and how NaN compares, depends on the order of rows.
            (_, ValueType::Float64) => format!("sum({column})"),
            (2, _) => format!("count(distinct {column})"),
            // This column has the extreme integers, whose sum fails with an overflow.
            (3, ValueType::Int64) if column == "n" => "sum(n % 1000000)".into(),
            (3, ValueType::Int64) => format!("sum({column})"),
            _ => format!("{}({column})", self.random.pick(&["min", "max"])),
        };
        if self.random.chance(0.15) { format!("{call} filter (where {})", self.predicate()) } else { call }
    }

    /// A column, or an expression of one.
    fn scalar(&mut self) -> String {
        let column = self.column();
        match type_of(&column) {
            _ if self.table.has_attributes && self.random.chance(0.1) => format!("attrs->>'{ATTRIBUTE}'"),
            _ if self.random.chance(0.6) => column,
            ValueType::Timestamp if self.random.chance(0.4) => format!("{column}::date"),
            ValueType::Timestamp => format!("date_trunc('{}', {column})", self.random.pick(&["minute", "hour", "day", "month"])),
            ValueType::Int64 => format!("{column} % 3"),
            ValueType::String => format!("length({column})"),
            _ => format!("({column} is null)"),
        }
    }

    fn filter(&mut self) -> String {
        match self.random.pick(&[0, 1, 1, 2, 2, 3, 4, 4, 4, 5]) {
            0 => "true".into(),
            1 => self.predicate(),
            2 => format!("{} and {}", self.predicate(), self.predicate()),
            3 => format!("{} or {}", self.predicate(), self.predicate()),
            4 => self.key_range(),
            _ => format!("not ({} and {}) and {}", self.predicate(), self.predicate(), self.predicate()),
        }
    }

    /// Values of the leading key parts, then one or two predicates on the next part.
    fn key_range(&mut self) -> String {
        let fixed = self.random.pick(&(0..self.table.key.len().min(3)).collect::<Vec<_>>());
        let (leading, last) = (&self.table.key[..fixed], self.table.key[fixed]);
        let mut terms: Vec<_> = leading.iter().map(|part| self.equality(part)).collect();
        terms.extend((0..self.random.pick(&[1, 1, 2])).map(|_| self.predicate_on(last)));
        terms.join(" and ")
    }

    fn equality(&mut self, column: &str) -> String {
        match self.random.pick(&[0, 0, 1, 2, 3]) {
            0 => format!("{column} = {}", self.literal(column)),
            1 => format!("{column} in ({})", self.literals(column)),
            2 => format!("({column} = {} or {column} is null)", self.literal(column)),
            _ => format!("({column} = {} or {column} = {})", self.literal(column), self.literal(column)),
        }
    }

    fn predicate(&mut self) -> String {
        let column = self.column();
        self.predicate_on(&column)
    }

    fn predicate_on(&mut self, column: &str) -> String {
        let (not, comparison) = (self.random.pick(&["", "", "not "]), self.random.pick(&COMPARISONS));
        match (self.random.pick(&[0, 1, 2, 3, 4, 5, 6, 7, 8]), type_of(column)) {
            (0, _) => format!("{column} is {}null", self.random.pick(&["", "not "])),
            (1, _) => self.equality(column),
            (2, _) => format!("{column} {not}in ({})", self.literals(column)),
            // JSON has no order.
            (_, ValueType::Json) => format!("{column}::text {comparison} {}", self.literal(column)),
            (3, _) => format!("{column} {not}between {} and {}", self.literal(column), self.literal(column)),
            (4, _) => format!("{} {comparison} {column}", self.literal(column)),
            (5, ValueType::Timestamp) => format!("{column}::date {comparison} {}", self.literal("day")),
            (6, ValueType::Timestamp) => format!("date_trunc('hour', {column}) {comparison} {}", self.literal(column)),
            (5, ValueType::Date) => format!("{column} {comparison} {}::timestamp", self.literal("at")),
            (5, ValueType::String) => format!("{column} {not}like '{}'", self.random.pick(&["a%", "a", "%1", "text-%"])),
            (5, ValueType::Bool) => format!("{not}{column}"),
            (5, ValueType::Int64) => format!("{column} {comparison} 1.5"),
            (5, ValueType::Float64) => format!("{column} {comparison} {}", self.random.pick(&["0", "1", "-0.0"])),
            _ => format!("{column} {comparison} {}", self.literal(column)),
        }
    }

    /// Key columns are as likely as all others together.
    fn column(&mut self) -> String {
        if self.random.chance(0.4) { self.random.pick(&self.table.key).into() } else { self.random.pick(&self.table.columns) }
    }

    fn literal(&mut self, column: &str) -> String {
        values::sql(&self.random.value(column))
    }

    /// DataFusion rewrites a list of up to three values to OR. It compares a longer list of floats bit by bit, where tablets
    /// follow SQL and let -0 equal 0, so lists have no float zeros.
    fn literals(&mut self, column: &str) -> String {
        let null = self.random.chance(0.05).then(|| "null".to_owned());
        (0..self.random.pick(&[2, 5]))
            .map(|_| self.literal(column).replace("0'::double", "1'::double"))
            .chain(null)
            .collect::<Vec<_>>()
            .join(", ")
    }
}
