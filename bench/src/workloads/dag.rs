//! A synthetic DAG of small daily tables, as a Stele project and as statements for DuckDB.
//!
//! Each table has the day `ds`, a key `k`, a count `c` and a value `v`. All results are integers, so both systems give the same rows.

use anyhow::Result;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

/// Tables, inputs first.
#[derive(Debug)]
pub struct Dag {
    /// The tables.
    pub models: Vec<Model>,
}

/// One table.
#[derive(Debug)]
pub struct Model {
    /// `dataset.name`.
    pub name: String,
    sql: String,
}

impl Model {
    /// Its query for one day of January 2024.
    pub fn query(&self, day: u32) -> String {
        self.sql.replace(WINDOW, &format!("= date '2024-01-{day:02}'"))
    }
}

const LAYERS: usize = 10;
/// The placeholder for a model's filter on its day, which Stele adds itself.
const WINDOW: &str = "IN_WINDOW";
const SOURCE: &str = "name: raw.events\nkey: [event_id: int64, ts: timestamp]\ncolumns: {user_id: int64, kind: int64, amount: int64}\ntime_column: ts\nlateness: 1h\n";

impl Dag {
    /// The same `tables` always give the same DAG. The first layer reads the events, and each other table one to three tables of the
    /// layer before it.
    pub fn generate(tables: NonZeroUsize) -> Self {
        let (width, mut random) = (tables.get().div_ceil(LAYERS), StdRng::seed_from_u64(1));
        let name = |number: usize| format!("bench.t{number}");
        let model = |number: usize| {
            let sql = match (number / width).checked_sub(1) {
                None => aggregation(number),
                Some(layer) => transformation(number, [(); 3].map(|()| name(layer * width + random.random_range(0..width)))),
            };
            Model { name: name(number), sql }
        };
        Self { models: (0..tables.get()).map(model).collect() }
    }

    /// Writes the tables as a project.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(&self, dir: &Path) -> Result<()> {
        std::fs::create_dir_all(dir.join("sources"))?;
        std::fs::create_dir_all(dir.join("derived"))?;
        std::fs::write(dir.join("sources/events.yaml"), SOURCE)?;
        for model in &self.models {
            std::fs::write(path(dir, model), definition(model, 0))?;
        }
        Ok(())
    }
}

fn aggregation(number: usize) -> String {
    format!(
        "select ts::date as ds, user_id % 64 as k, count(*) as c, sum(amount + {number})::bigint as v from raw.events \
         where kind = {} and ts::date {WINDOW} group by 1, 2",
        number % 8
    )
}

/// A filter, a ranking, a weekly sum, a join, a union or a join with daily totals. `number` makes the text of each query different.
fn transformation(number: usize, [x, y, z]: [String; 3]) -> String {
    match number % 6 {
        0 => format!("select ds, k, c, v + {number} as v from {x} where (k + {number}) % 16 > 0 and ds {WINDOW}"),
        1 => format!(
            "select ds, k, c, (v + place + {number})::bigint as v from (select *, row_number() over (partition by ds order by v, k) as place \
             from {x} where ds {WINDOW}) ranked where place <= 60"
        ),
        2 => format!(
            "select x.ds, x.k, max(past.c) as c, sum(past.v + {number})::bigint as v from {x} x join {x} past on past.k = x.k \
             and past.ds between x.ds - interval '6' day and x.ds where x.ds {WINDOW} group by 1, 2"
        ),
        3 => format!(
            "select x.ds, x.k, x.c, x.v + coalesce(y.v, {number}) as v from {x} x left join {y} y on y.ds = x.ds and y.k = x.k \
             where x.ds {WINDOW}"
        ),
        4 => format!(
            "select ds, k, sum(c)::bigint as c, min(v) + {number} as v from (select ds, k, c, v from {x} \
             union all select ds, k, c, v from {y}) merged where ds {WINDOW} group by 1, 2"
        ),
        _ => format!(
            "with totals as (select ds, max(v) as v from {y} group by 1) \
             select x.ds, x.k, coalesce(z.c, x.c) as c, x.v + totals.v + {number} as v from {x} x join totals on totals.ds = x.ds \
             left join {z} z on z.ds = x.ds and z.k = x.k where x.ds {WINDOW}"
        ),
    }
}

/// Where a table's definition lies.
#[must_use]
pub fn path(dir: &Path, model: &Model) -> PathBuf {
    dir.join(format!("derived/{}.yaml", model.name.replace('.', "_")))
}

/// A model's definition; an edit changes a value and no type.
#[must_use]
pub fn definition(model: &Model, edit: usize) -> String {
    let sql = model.sql.replace(WINDOW, "IS NOT NULL");
    let sql = if edit == 0 { sql } else { format!("SELECT e.ds, e.k, e.c, e.v + {edit} AS v FROM (\n{sql}\n) AS e") };
    format!(
        "name: {}\nwindow: {{every: day}}\ntime_column: ds\nkey: {{partition: [k], cluster: [ds], unique: [k, ds]}}\nsql: |\n  {}\n",
        model.name,
        sql.replace('\n', "\n  ")
    )
}

/// The one in the middle; there is at least one.
#[must_use]
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
