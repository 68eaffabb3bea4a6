//! Decimals, UUIDs, intervals, lists and structs, from ingestion through SQL to derived tables.

use crate::support::{Cluster, Finished, Role};
use reqwest::Method;

const ORDERS: &str = "name: raw.orders
key: [{customer: uuid}, {at: timestamp}]
columns:
  price: decimal(30,2)
  wait: interval
  tags: list<string>
  place: 'struct<city: string, rate: decimal(3,2)>'
time_column: at
";
const DAILY_SQL: &str = "select customer, at::date as day, sum(price) as price, max(wait) as wait from raw.orders group by 1, 2";
const BY_PRICE_SQL: &str = "select price, count(*) as n from raw.orders where price is not null group by 1";
const COPY_SQL: &str = "select customer, at, price, wait, tags, place from raw.orders";
const TOTALS_SQL: &str = "select customer, sum(price) as price from raw.orders group by 1";

const ANN: &str = "0a0a0a0a-0000-4000-8000-00000000000a";
const BOB: &str = "b0b0b0b0-0000-4000-8000-00000000000b";
/// Every new type in its canonical JSON. The price has more digits than a float.
const FIELDS: [&str; 4] =
    [r#""price":12345678901234567890.10"#, r#""wait":"P1DT2H""#, r#""tags":["a",null,""]"#, r#""place":{"city":"Oslo","rate":0.25}"#];

struct Shop {
    cluster: Cluster,
    dir: tempfile::TempDir,
}

impl Shop {
    /// Four derived tables that are fresh, over three orders.
    fn open() -> Self {
        let shop = Self { cluster: Cluster::up(), dir: tempfile::tempdir().unwrap() };
        let define = |name: &str, settings: &str, sql: &str| {
            shop.write(&format!("derived/{name}.yaml"), &format!("name: app.{name}\n{settings}\nsql: {sql}\n"));
        };
        let daily = "window: {every: day}\ntime_column: day";
        shop.write("sources/orders.yaml", ORDERS);
        define("daily", &format!("{daily}\nkey: {{partition: [customer], cluster: [day], unique: [customer, day]}}"), DAILY_SQL);
        define("by_price", "key: {partition: [price], unique: [price]}", BY_PRICE_SQL);
        define("copy", "key: {partition: [customer], cluster: [at], unique: [customer, at]}", COPY_SQL);
        let merge = format!("{daily}\nstrategy: {{merge: {{key: [customer], columns: {{price: sum}}}}}}");
        define("totals", &merge, "select customer, at::date as day, price from raw.orders");
        shop.derived(&["apply"]).ok();
        shop.order(&[(ANN, 2, &FIELDS.join(",")), (ANN, 3, r#""price":"0.20","tags":[]"#), (BOB, 3, r#""price":-0.05"#)]);
        shop
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.dir.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    fn derived(&self, arguments: &[&str]) -> Finished {
        Finished::of(self.cluster.stele(&[["derived"].as_slice(), arguments].concat()).current_dir(self.dir.path()))
    }

    /// Ingests orders, each of a customer on a day of January, and waits for the derived tables.
    fn order(&self, orders: &[(&str, u8, &str)]) {
        let line = |(who, day, fields): &(&str, u8, &str)| format!(r#"{{"customer":"{who}","at":"2026-01-0{day}T10:00:00Z",{fields}}}"#);
        let (_, answer) = self.cluster.http().ingest("raw.orders", &orders.iter().map(line).collect::<Vec<_>>().join("\n")).unwrap();
        assert_eq!(answer["rows"], orders.len(), "{answer}");
        self.derived(&["status", "--wait"]).ok();
    }

    /// The output of a query as text, so that no JSON parser rounds it.
    fn sql(&self, format: &str, query: &str) -> String {
        Finished::of(&mut self.cluster.stele(&["sql", "--format", format, query])).ok()
    }

    fn assert_tables_equal_their_sql(&self) {
        for (table, columns, sql) in [
            ("daily", "customer, day, price, wait", DAILY_SQL),
            ("by_price", "price, n", BY_PRICE_SQL),
            ("copy", "customer, at, price, wait, tags, place", COPY_SQL),
            ("totals", "customer, price", TOTALS_SQL),
        ] {
            let rows = |from: &str| self.sql("ndjson", &format!("select {columns} from {from} q order by 1, 2"));
            assert_eq!(rows(&format!("app.{table}")), rows(&format!("({sql})")), "{table}");
        }
    }
}

#[test]
fn derived_tables_equal_a_recomputation_after_late_rows_and_a_restart() {
    let mut shop = Shop::open();
    shop.assert_tables_equal_their_sql();
    shop.order(&[(ANN, 1, r#""price":0.01,"wait":"PT1H""#), (BOB, 3, r#""price":0.20,"place":{"city":null}"#)]);
    shop.cluster.kill(Role::Gateway);
    shop.cluster.restart(Role::Gateway);
    shop.cluster.wait_ready();
    shop.derived(&["status", "--wait"]).ok();
    shop.assert_tables_equal_their_sql();
    assert_eq!(shop.sql("csv", &format!("select price from app.totals where customer = '{ANN}'")), "price\n12345678901234567890.31\n");
    assert_eq!(
        shop.sql("csv", "select price, n from app.by_price where price > 0.005 and price < 1 order by 1"),
        "price,n\n0.01,1\n0.20,2\n"
    );
    shop.derived(&["verify"]).ok();
}

#[test]
fn values_are_exact_in_every_format_and_exports_load_back() {
    let shop = Shop::open();
    let http = shop.cluster.http();
    let read = |table: &str| {
        let path = format!("/v1/tables/{table}/row?customer={ANN}&at=2026-01-02T10:00:00Z");
        http.request(Method::GET, &path, "application/json", None).unwrap().1
    };
    let all = |table: &str| format!("select customer, at, price, wait, tags, place from {table} order by 1, 2");
    let rows = shop.sql("ndjson", &all("raw.orders"));
    for text in [read("raw.orders"), read("app.copy"), rows.clone()] {
        assert!(FIELDS.iter().all(|field| text.contains(field)), "{text}");
    }
    let table = shop.sql("table", &all("app.copy"));
    assert!(table.contains("12345678901234567890.10") && table.contains("P1DT2H"), "{table}");
    let types = shop.sql("csv", "select type from system.columns where table_name = 'app.totals' order by position");
    assert_eq!(types, "type\nuuid\n\"decimal(38,2)\"\n");
    for format in ["csv", "ndjson"] {
        let (name, file) = (format!("raw.from_{format}"), format!("orders.{format}"));
        shop.write("table.yaml", &ORDERS.replace("raw.orders", &name));
        shop.write(&file, &shop.sql(format, &all("raw.orders")));
        for arguments in [["table", "create", "table.yaml"], ["ingest", name.as_str(), file.as_str()]] {
            Finished::of(shop.cluster.stele(&arguments).current_dir(shop.dir.path())).ok();
        }
        assert_eq!(shop.sql("ndjson", &all(&name)), rows, "{format}");
    }
}
