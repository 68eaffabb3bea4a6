//! Secondary indexes under masks and row policies: SQL and row reads give the same answers with and without them.

use super::shop::{Files, MARKER, ORDERS, ROWS, Shop, assert_fails, assert_no_marker, load, query, rows};
use crate::support::{Http, wait_for};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

const INDEXES: &str = "indexes: [amount, email, [region, seller]]";

fn write(shop: &Shop, random: &mut StdRng, count: usize) {
    let order = |_| {
        let (id, region) = (random.random_range(0..60), ["eu", "us"][random.random_range(0..2)]);
        let (seller, email) = (["sam", "kim"][random.random_range(0..2)], format!("{MARKER}{}", random.random_range(0..3)));
        json!({"id": id, "region": region, "seller": seller, "amount": random.random_range(0..3), "email": email})
    };
    load(&shop.admin, "shop.orders", (0..count).map(order).collect::<Vec<_>>());
}

/// The ids on all pages of a filtered row read, or the status of its refusal.
fn paged(http: &Http, filter: &str) -> Value {
    let first = format!("/v1/tables/shop.orders/rows?{filter}&columns=id&limit=4");
    let (mut ids, mut next) = (Vec::new(), Some(first.clone()));
    while let Some(path) = next {
        let (status, page) = http.try_get(&path).unwrap();
        if status != 200 {
            return json!(status);
        }
        next = page["next_page_token"].as_str().map(|token| format!("{first}&page_token={token}"));
        ids.extend(page["rows"].as_array().unwrap().iter().map(|row| json!([row["id"]])));
    }
    ids.into()
}

/// The ids of the orders with some values, for each user. SQL and row reads must agree.
fn answers(users: &[Http; 3], hashed: &str) -> Vec<Value> {
    let clear = format!("{MARKER}1");
    let filters = [&[("amount", "1")][..], &[("email", &clear)], &[("email", hashed)], &[("region", "us"), ("seller", "sam")]];
    let ask = |http: &Http, filter: &[(&str, &str)]| {
        let conditions: Vec<_> = filter.iter().map(|(name, value)| format!("{name} = '{value}'")).collect();
        let (status, mut answer) = query(http, &format!("select id from shop.orders where {} order by id", conditions.join(" and ")));
        let found = if status == 200 { answer["rows"].take() } else { json!(status) };
        let parameters: Vec<_> = filter.iter().map(|(name, value)| format!("where.{name}={value}")).collect();
        assert_eq!(paged(http, &parameters.join("&")), found, "{filter:?}");
        found
    };
    users.iter().flat_map(|http| filters.map(|filter| ask(http, filter))).collect()
}

#[test]
fn indexes_change_no_answer_under_masks_and_row_policies() {
    let (plain, random) = (Files::example(), &mut StdRng::seed_from_u64(49));
    let shop = Shop::empty(&plain);
    let users = [shop.cluster.admin(), shop.user("ann", &["eu_analyst"]), shop.user("sam", &["seller"])];
    write(&shop, random, 80);
    let hashed = rows(&shop.analyst, "select min(email) from shop.orders")[0][0].as_str().unwrap().to_owned();
    let expected = answers(&users, &hashed);
    let has_rows: Vec<_> = expected.iter().map(|ids| !ids[0].is_null()).collect();
    assert_eq!(has_rows, [true, true, false, true, true, false, true, false, true, true, false, false]);

    plain.with(ORDERS, INDEXES).apply(&shop.admin);
    assert_eq!(answers(&users, &hashed), expected, "while they are built");
    let ready = "select count(*) from system.indexes where table_name = 'shop.orders' and state = 'ready'";
    wait_for("the indexes", || (rows(&shop.admin, ready) == json!([[3]])).then_some(()));
    assert_eq!(answers(&users, &hashed), expected);

    let plan = |http: &Http, filter: &str| rows(http, &format!("explain select id from shop.orders where {filter}"));
    assert!(plan(&shop.admin, "amount = 1").to_string().contains("index=by_amount"));
    assert!(plan(&shop.analyst, "amount = 1").to_string().contains("index on (amount)"));
    assert!(!plan(&shop.analyst, "email = 'x'").to_string().contains("index"));
    // Only hidden rows have the first value, and no row has the second.
    let [hidden, absent] = ["us", "zz"].map(|region| plan(&shop.analyst, &format!("region = '{region}'")).to_string().replace(region, ""));
    assert_eq!(hidden.replace("zz", ""), absent.replace("us", ""));
    assert_no_marker(&shop.analyst.get("/v1/tables/shop.orders/rows?where.amount=1"));
    assert_fails(shop.admin.try_get("/v1/tables/shop.orders/row?id=1&where.amount=1").unwrap(), 400, "one row");

    write(&shop, random, 30);
    let lagging = answers(&users, &hashed);
    plain.apply(&shop.admin);
    assert!(lagging != expected && lagging == answers(&users, &hashed));
}

#[test]
fn rows_are_not_listed_in_the_order_of_a_masked_inferred_key() {
    let by = |column: &str| format!("select {column}, count(*) as n from shop.orders group by 1");
    let files = Files::example().with_table("by_email", "columns: {email: {tags: [personal]}}", &by("email")).with_table(
        "by_amount",
        "",
        &by("amount"),
    );
    let files = files.with(ROWS, "  shop.by_email: {eu_analyst: true}\n  shop.by_amount: {eu_analyst: true}");
    let shop = Shop::of(&files);
    let read = |table: &str| shop.analyst.try_get(&format!("/v1/tables/shop.{table}/rows")).unwrap();
    assert_eq!([read("by_email").0, read("by_amount").0], [403, 200]);

    files.with("derived/by_amount.yaml", "columns: {amount: {tags: [personal]}}").apply(&shop.admin);
    shop.wait_fresh();
    assert_fails(read("by_amount"), 403, "inferred key");
    assert_eq!(shop.analyst.try_get("/v1/tables/shop.by_amount/feed").unwrap().0, 403);
}
