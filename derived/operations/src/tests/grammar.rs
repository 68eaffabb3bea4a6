//! Generates random projects from a small grammar.
//!
//! Above the first level every table has the columns `user`, `day` and `n`, so any table can read any other.

use rand::RngExt;
use rand::rngs::StdRng;

/// Events are complete up to this hour, the first of a Monday. Each level may read a day ahead, and weeks end
/// on Mondays: those of the last level must still hold all events. No later, as a table that reads itself runs window by window.
pub(super) const COMPLETE_UNTIL: i64 = 24 * 18 + 1;

/// One table of a project.
#[derive(Clone, Debug)]
pub(super) struct Defined {
    pub(super) name: String,
    shape: Shape,
    /// `every` and `zone`, if its shape has windows.
    window: &'static str,
    /// With `{k}` for its variable.
    sql: String,
    /// Of the variable.
    k: u32,
    /// It has one more column.
    wide: bool,
}

/// How a table gets its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// Events, some twice, in windows.
    Hours,
    /// Each row of a log once, without windows.
    Log,
    /// One row a user and day, in windows.
    Days { append: bool, unique: bool },
    /// The same out of its own earlier windows.
    Own { append: bool },
    /// One row a user and day, by key.
    Keys,
    /// The same without a unique key: all at once.
    Whole,
    /// One row a user, folded.
    Users,
}

impl Defined {
    /// Another value of its variable.
    pub(super) fn vary(&mut self, random: &mut StdRng) {
        self.k = (self.k + random.random_range(1..6_u32)) % 6;
    }

    /// Another form: it gets a column, or loses that again.
    pub(super) fn reshape(&mut self) {
        self.wide = !self.wide;
    }

    fn yaml(&self) -> String {
        format!("name: test.{}\n{}\nsql: |\n  {}\n", self.name, self.settings(), self.query().replace('\n', "\n  "))
    }

    fn query(&self) -> String {
        let sql = self.sql.replace("{k}", &["{{ var.", self.name.as_str(), " }}"].concat());
        let folded = if self.shape == Shape::Users { ", n as low, n as high, n as oldest, n as newest, n as seen" } else { "" };
        match format!("{folded}{}", self.if_wide(", n * 2 as twice")) {
            more if more.is_empty() => sql,
            more => format!("select q.*{more} from ({sql}) q"),
        }
    }

    fn settings(&self) -> String {
        let windows = |time: &str| format!("start: 2025-12-29\nwindow: {{{}}}\ntime_column: {time}", self.window);
        let days = |append: bool, key: &str| format!("strategy: {}\n{}\n{key}", if append { "append" } else { "replace" }, windows("day"));
        match self.shape {
            Shape::Hours => format!("{}\n{BY_USER}", windows("at")),
            Shape::Log => format!("strategy: append\n{BY_USER}"),
            Shape::Days { append, unique } => days(append, if unique { UNIQUE } else { NOT_UNIQUE }),
            Shape::Own { append } => {
                let (days, more) = (days(append, UNIQUE), self.if_wide(", twice: {type: int64}"));
                format!("{days}\ncolumns: {{user: {{type: string}}, day: {{type: date}}, n: {{type: int64}}{more}}}")
            }
            Shape::Keys => UNIQUE.to_owned(),
            Shape::Whole => BY_USER.to_owned(),
            Shape::Users => {
                let rules =
                    format!("n: sum, low: min, high: max, oldest: first, newest: latest, seen: count{}", self.if_wide(", twice: sum"));
                format!("strategy: {{merge: {{key: [user], order_by: day, columns: {{{rules}}}}}}}\n{}", windows("day"))
            }
        }
    }

    fn if_wide(&self, text: &'static str) -> &'static str {
        if self.wide { text } else { "" }
    }
}

/// The files of a project: its definitions, and its settings with a variable for each.
pub(super) fn files(tables: &[Defined]) -> Vec<(String, String)> {
    let variables: Vec<_> = tables.iter().map(|t| format!("{}: {}", t.name, t.k)).collect();
    let settings = ("stele.yaml".to_owned(), format!("variables: {{{}}}\n", variables.join(", ")));
    tables.iter().map(|t| (format!("{}.yaml", t.name), t.yaml())).chain([settings]).collect()
}

const UNIQUE: &str = "key: {partition: [user], cluster: [day], unique: [user, day]}";
const NOT_UNIQUE: &str = "key: {partition: [user], cluster: [day]}";
const BY_USER: &str = "key: {partition: [user]}";

/// Days first.
const WINDOWS: [&str; 3] = ["every: day", "every: day, zone: Europe/Berlin", "every: week"];
/// They begin at half past.
const HOURS: &str = "every: hour, zone: Asia/Kolkata";

/// The first level. Every new event changes `test.hours`.
const FIRST: [(&str, Shape, &str); 2] = [
    ("hours", Shape::Hours, r#"select "user", at, n from raw.events union all select "user", at, n from raw.events where n >= {k}"#),
    ("logged", Shape::Log, r#"select "user", at::date as day, n from raw.log where n >= {k}"#),
];

/// Queries over the first level, each giving one row a user and day.
const SECOND: [&str; 2] = [
    r#"select "user", at::date as day, sum(n) + {k} as n from test.hours group by 1, 2"#,
    r#"select "user", day, sum(n) + {k} as n from test.logged group by 1, 2"#,
];

/// Queries over raw tables, each giving one row a user and day.
const BASE: [&str; 4] = [
    r#"select "user", at::date as day, sum(n) as n from raw.events where n >= {k} group by 1, 2"#,
    r#"select e."user", e.at::date as day, count(*) + max(length(u.country)) as n from raw.events e join raw.users u on u."user" = e."user" where e.n >= {k} group by 1, 2"#,
    r#"select e."user", e.at::date as day, count(u.country) as n from raw.events e left join raw.users u on u."user" = e."user" and u.country <> 'c{k}' group by 1, 2"#,
    // Sessions with a gap of three hours, by the day in which they begin, whatever midnight they cross.
    r#"select "user", begins::date as day, max(length) + {k} as n from (
         select "user", min(at) as begins, count(*) as length from (
           select "user", at, id, sum(starts) over (partition by "user" order by at, id) as session from (
             select "user", at, id, case when at - lag(at) over (partition by "user" order by at, id) <= interval '3 hours' then 0 else 1 end as starts from raw.events
           ) marked) numbered group by "user", session) sessions group by 1, 2"#,
];

/// Queries over two tables `{a}` and `{b}` of a project.
const ABOVE: [&str; 13] = [
    r#"select "user", day, n + 1 as n from {a} where n > {k}"#,
    r#"select a."user", a.day, a.n + b.n as n from {a} a join {b} b on b."user" = a."user" and b.day = a.day"#,
    r#"select a."user", a.day, a.n + coalesce(b.n, {k}) as n from {a} a left join {b} b on b."user" = a."user" and b.day = a.day"#,
    r#"select a."user", a.day, a.n from {a} a where not exists (select 1 from {b} b where b."user" = a."user" and b.day = a.day and b.n > {k})"#,
    r#"select distinct "user", day, cast(1 as bigint) as n from {a} where n > {k}"#,
    r#"select "user", day, sum(n) as n from (select "user", day, n from {a} union all select "user", day, n from {b} where n > {k}) both group by 1, 2 having sum(n) > 1"#,
    // Rolling seven days.
    r#"select a."user", a.day, sum(b.n) as n from {a} a join {b} b on b."user" = a."user" and b.day > a.day - interval '7 days' and b.day <= a.day group by 1, 2"#,
    r#"select "user", day, sum(n) over (partition by "user" order by day range between interval '{k} days' preceding and current row) as n from {a}"#,
    r#"select a."user", a.day, a.n + count(b.n) as n from {a} a left join {b} b on b."user" = a."user" and b.day between a.day - interval '2 days' and a.day + interval '1 day' group by 1, 2, a.n"#,
    r#"select "user", day, n from {a} a where exists (select 1 from {b} b where b."user" = a."user" and b.day < a.day and b.day >= a.day - interval '3 days')"#,
    // A cohort: the day of a user's first row moves with late ones.
    r#"select "user", min(day) as day, sum(n) as n from {a} group by 1"#,
    r#"select "user", day, sum(n) over (partition by "user" order by day) as n from {a}"#,
    r#"select e."user", e.day, e.n + coalesce(b.n, 0) as n from (select "user", at::date as day, sum(n) as n from raw.events where n >= {k} group by 1, 2) e left join {own} b on b."user" = e."user" and b.day = e.day - interval '1 day'"#,
];

/// A project of `levels` levels, at least three, of two tables each. The last table is a merge, unless it reads itself.
pub(super) fn project(random: &mut StdRng, levels: usize) -> Vec<Defined> {
    let mut tables = Vec::new();
    for level in 0..levels {
        for (place, (name, shape, sql)) in FIRST.into_iter().enumerate() {
            let k = random.random_range(0..4);
            if level == 0 {
                tables.push(Defined { name: name.to_owned(), shape, window: HOURS, sql: sql.to_owned(), k, wide: false });
                continue;
            }
            let (name, is_last) = (format!("t{level}{}", ["a", "b"][place]), level + 1 == levels);
            let sql = query(random, &tables[FIRST.len()..level * 2], place);
            let shape = self::shape(random, &sql, is_last && place == 1);
            // Weeks in between would leave the last level incomplete.
            let any_window = (level == 1 || is_last) && !matches!(shape, Shape::Own { .. });
            let window = if any_window { pick(random, &WINDOWS) } else { WINDOWS[0] };
            let sql = sql.replace("{own}", &format!("test.{name}"));
            tables.push(Defined { name, shape, window, sql, k, wide: false });
        }
    }
    tables
}

/// A query over the table in the same place of the level before, and any other of `below`: the levels from the second on.
fn query(random: &mut StdRng, below: &[Defined], place: usize) -> String {
    match (below.len(), place) {
        (0, 0) => pick(random, &SECOND).to_owned(),
        (0, _) => pick(random, &BASE).to_owned(),
        (n, _) => {
            let (a, b) = (&below[n - 2 + place].name, &below[random.random_range(0..n)].name);
            pick(random, &ABOVE).replace("{a}", &format!("test.{a}")).replace("{b}", &format!("test.{b}"))
        }
    }
}

fn shape(random: &mut StdRng, sql: &str, is_last: bool) -> Shape {
    let append = random.random_bool(0.3);
    match random.random_range(0..8) {
        _ if sql.contains("{own}") => Shape::Own { append },
        _ if is_last => Shape::Users,
        0 | 1 => Shape::Keys,
        2 => Shape::Whole,
        n => Shape::Days { append, unique: n > 3 },
    }
}

fn pick(random: &mut StdRng, of: &[&'static str]) -> &'static str {
    of[random.random_range(0..of.len())]
}
