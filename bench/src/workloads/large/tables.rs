//! Twenty derived tables as people write them: the same SQL for Stele and for DuckDB.

use std::path::Path;

/// A derived table of the dataset `shop`, cut by days.
pub struct Table {
    pub name: &'static str,
    /// The column that says which day a row belongs to.
    time: &'static str,
    /// Partition and cluster parts; together they are unique.
    key: (&'static str, &'static str),
    sql: &'static str,
    /// A number made of all columns of a row. A text counts by its first letter, which is its own in these tables.
    digest: &'static str,
}

const fn table(
    name: &'static str,
    time: &'static str,
    key: (&'static str, &'static str),
    sql: &'static str,
    digest: &'static str,
) -> Table {
    Table { name, time, key, sql, digest }
}

/// Inputs first. The first 14 read the raw table, the others read these.
pub const TABLES: [Table; 20] = [
    // What is left of a filter.
    table(
        "purchases",
        "ts",
        ("user_id", "ts, event_id"),
        "select user_id, ts, event_id, item_id, country, amount from raw.events where kind = 'purchase'",
        "user_id * 3 + minute(ts) * 5 + event_id * 7 + item_id * 11 + ascii(country) * 13 + amount * 17",
    ),
    table(
        "large_refunds",
        "ts",
        ("user_id", "ts, event_id"),
        "select user_id, ts, event_id, amount from raw.events where kind = 'refund' and amount > 9000",
        "user_id * 3 + minute(ts) * 5 + event_id * 7 + amount * 11",
    ),
    // Few groups.
    table(
        "kinds",
        "day",
        ("kind", "day"),
        "select kind, ts::date as day, count(*) as events from raw.events group by 1, 2",
        "ascii(kind) * 3 + day(day) * 5 + events * 7",
    ),
    table(
        "countries",
        "day",
        ("country", "day"),
        "select country, ts::date as day, count(*) as events, count(*) filter (where kind = 'purchase') as purchases,\n  \
           sum(amount) filter (where kind = 'purchase') as amount\nfrom raw.events group by 1, 2",
        "ascii(country) * 3 + day(day) * 5 + events * 7 + purchases * 11 + coalesce(amount, 0) * 13",
    ),
    table(
        "devices_hourly",
        "hour",
        ("device", "hour"),
        "select device, date_trunc('hour', ts) as hour, count(*) as events, count(*) filter (where kind = 'view') as views\n\
         from raw.events group by 1, 2",
        "ascii(device) * 3 + day(hour) * 5 + hour(hour) * 7 + events * 11 + views * 13",
    ),
    // Many groups.
    table(
        "user_days",
        "day",
        ("user_id", "day"),
        "select user_id, ts::date as day, count(*) as events, count(*) filter (where kind = 'purchase') as purchases,\n  \
           min(ts) as first_at, max(ts) as last_at\nfrom raw.events group by 1, 2",
        "user_id * 3 + day(day) * 5 + events * 7 + purchases * 11 + minute(first_at) * 13\n  \
           + minute(last_at) * 17",
    ),
    table(
        "item_days",
        "day",
        ("item_id", "day"),
        "select item_id, ts::date as day, count(*) filter (where kind = 'view') as views, count(amount) as paid, sum(amount) as amount\n\
         from raw.events group by 1, 2",
        "item_id * 3 + day(day) * 5 + views * 7 + paid * 11 + coalesce(amount, 0) * 13",
    ),
    table(
        "baskets",
        "day",
        ("user_id", "item_id, day"),
        "select user_id, item_id, ts::date as day, count(*) as times from raw.events where kind = 'basket' group by 1, 2, 3",
        "user_id * 3 + item_id * 5 + day(day) * 7 + times * 11",
    ),
    table(
        "spenders",
        "day",
        ("user_id", "day"),
        "select user_id, ts::date as day, sum(amount) as spent from raw.events where kind = 'purchase'\n\
         group by 1, 2 having sum(amount) > 20000",
        "user_id * 3 + day(day) * 5 + spent * 7",
    ),
    // Distinct ones.
    table(
        "active_users",
        "day",
        ("day", ""),
        "select ts::date as day, count(distinct user_id) as users, count(*) as events from raw.events group by 1",
        "day(day) * 3 + users * 5 + events * 7",
    ),
    table(
        "country_users",
        "day",
        ("country", "day"),
        "select country, ts::date as day, count(distinct user_id) as users from raw.events group by 1, 2",
        "ascii(country) * 3 + day(day) * 5 + users * 7",
    ),
    table(
        "item_buyers",
        "day",
        ("item_id", "day"),
        "select item_id, ts::date as day, count(distinct user_id) as buyers from raw.events where kind = 'purchase' group by 1, 2",
        "item_id * 3 + day(day) * 5 + buyers * 7",
    ),
    // With the lookup.
    table(
        "categories",
        "day",
        ("category", "day"),
        "select i.category, e.ts::date as day, count(*) as events, sum(e.amount) as amount\n\
         from raw.events e join raw.items i on i.item_id = e.item_id group by 1, 2",
        "ascii(category) * 3 + day(day) * 5 + events * 7 + coalesce(amount, 0) * 11",
    ),
    table(
        "category_countries",
        "day",
        ("category", "country, day"),
        "select i.category, e.country, e.ts::date as day, count(*) as views\n\
         from raw.events e join raw.items i on i.item_id = e.item_id where e.kind = 'view' group by 1, 2, 3",
        "ascii(category) * 3 + ascii(country) * 5 + day(day) * 7 + views * 11",
    ),
    // Of derived tables.
    table(
        "revenue",
        "day",
        ("country", "day"),
        "select country, ts::date as day, count(*) as purchases, count(distinct user_id) as buyers, sum(amount) as amount\n\
         from shop.purchases group by 1, 2",
        "ascii(country) * 3 + day(day) * 5 + purchases * 7 + buyers * 11 + amount * 13",
    ),
    table(
        "category_revenue",
        "day",
        ("category", "day"),
        "select i.category, p.ts::date as day, sum(p.amount) as amount\n\
         from shop.purchases p join raw.items i on i.item_id = p.item_id group by 1, 2",
        "ascii(category) * 3 + day(day) * 5 + amount * 7",
    ),
    table(
        "activity",
        "day",
        ("day", "upto"),
        "select day, case when events > 100 then 100 else events end as upto, count(*) as users from shop.user_days group by 1, 2",
        "day(day) * 3 + upto * 5 + users * 7",
    ),
    table(
        "buyers",
        "day",
        ("user_id", "day"),
        "select p.user_id, p.ts::date as day, d.events, count(*) as purchases, sum(p.amount) as amount\n\
         from shop.purchases p join shop.user_days d on d.user_id = p.user_id and d.day = p.ts::date group by 1, 2, 3",
        "user_id * 3 + day(day) * 5 + events * 7 + purchases * 11 + amount * 13",
    ),
    // Rolling windows.
    table(
        "devices_rolling",
        "hour",
        ("device", "hour"),
        "select device, hour, sum(events) over (partition by device order by hour\n  \
           range between interval '5 hours' preceding and current row) as events\nfrom shop.devices_hourly",
        "ascii(device) * 3 + day(hour) * 5 + hour(hour) * 7 + events * 11",
    ),
    table(
        "countries_weekly",
        "day",
        ("country", "day"),
        "select country, day, sum(amount) over (partition by country order by day\n  \
           range between interval '6 days' preceding and current row) as amount\nfrom shop.countries",
        "ascii(country) * 3 + day(day) * 5 + coalesce(amount, 0) * 7",
    ),
];

impl Table {
    /// What Stele is told.
    fn definition(&self) -> String {
        let Self { name, time, key: (partition, cluster), sql, .. } = self;
        let unique = [*partition, *cluster].into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(", ");
        let key = format!("{{partition: [{partition}], cluster: [{cluster}], unique: [{unique}]}}");
        format!("name: shop.{name}\nwindow: {{every: day}}\ntime_column: {time}\nkey: {key}\nsql: |\n  {}\n", sql.replace('\n', "\n  "))
    }

    /// What DuckDB is told.
    #[must_use]
    pub fn statement(&self) -> String {
        format!("create table shop.{} as {}", self.name, self.sql)
    }

    /// A query that gives its name, the number of its rows and the sum of their digests.
    #[must_use]
    pub fn sum(&self) -> String {
        let Self { name, digest, .. } = self;
        format!("select '{name}' as name, count(*) as n, cast(sum(cast({digest} as bigint)) as varchar) as sum from shop.{name}")
    }
}

/// Writes all definitions as a project.
///
/// # Errors
/// If a file cannot be written.
pub fn write(project: &Path) -> std::io::Result<()> {
    let folder = project.join("derived");
    std::fs::create_dir_all(&folder)?;
    TABLES.iter().try_for_each(|table| std::fs::write(folder.join(format!("{}.yaml", table.name)), table.definition()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn definitions_are_whole() {
        let of = |name: &str| TABLES.iter().find(|t| t.name == name).unwrap().definition();
        assert_eq!(
            of("active_users"),
            "name: shop.active_users\nwindow: {every: day}\ntime_column: day\nkey: {partition: [day], cluster: [], unique: [day]}\nsql: |\n  \
             select ts::date as day, count(distinct user_id) as users, count(*) as events from raw.events group by 1\n"
        );
        assert!(of("baskets").contains("cluster: [item_id, day], unique: [user_id, item_id, day]}"));
        assert!(of("countries_weekly").contains("\n    range between"), "{}", of("countries_weekly"));
    }
}
