//! Prints the list in a response, as a table or as JSON.

use crate::print::Grid;
use serde_json::Value;

pub fn print(response: &Value, member: &str, as_json: bool) {
    let rows: Vec<_> = response[member].as_array().into_iter().flatten().filter_map(Value::as_object).cloned().collect();
    if as_json {
        println!("{response:#}");
    } else if rows.is_empty() {
        println!("no {member}");
    } else {
        print!("{}", Grid::from_json(&rows).render("", usize::MAX));
    }
}
