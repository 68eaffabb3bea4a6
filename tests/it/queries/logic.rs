//! Runs the `sqllogictest` files in `tests/sql/slt/` over the PostgreSQL protocol. An edit of these files needs no compilation.
//!
//! The answers are PostgreSQL's. To confirm that, set `STELE_TEST_SLT_URL` to an empty PostgreSQL database.

use crate::support::Cluster;
use crate::support::tools::lasting_address;
use sqllogictest::{AsyncDB, DBOutput, DefaultColumnType, Runner};
use tokio_postgres::{Client, Error, NoTls, SimpleQueryMessage};

struct Session(Client);

impl Session {
    async fn connect(url: &str) -> Result<Self, Error> {
        let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
        tokio::spawn(connection);
        Ok(Self(client))
    }
}

#[async_trait::async_trait]
impl AsyncDB for Session {
    type Error = Error;
    type ColumnType = DefaultColumnType;

    async fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, Error> {
        let (mut rows, mut count) = (Vec::new(), 0);
        // The runner shows only the text of an error, which lacks the server's message.
        for message in self.0.simple_query(sql).await.inspect_err(|error| println!("{sql}: {error:?}"))? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    rows.push(vec![Vec::from_iter((0..row.len()).map(|at| row.get(at).unwrap_or("NULL"))).join("|")]);
                }
                SimpleQueryMessage::CommandComplete(changed) => count = changed,
                _ => {}
            }
        }
        Ok(if rows.is_empty() { DBOutput::StatementComplete(count) } else { DBOutput::Rows { types: Vec::new(), rows } })
    }

    async fn shutdown(&mut self) {}

    fn error_sql_state(error: &Error) -> Option<String> {
        error.code().map(|state| state.code().to_owned())
    }
}

#[test]
fn statements_give_the_answers_of_their_files() {
    let (address, reference) = (lasting_address(), std::env::var("STELE_TEST_SLT_URL").ok());
    let _cluster = reference.is_none().then(|| Cluster::up_with(&["--pg-listen", &address]));
    let url = reference.unwrap_or_else(|| format!("postgresql://stele@{address}/stele"));
    let (runtime, wanted) = (tokio::runtime::Runtime::new().unwrap(), std::env::var("STELE_TEST_SLT").unwrap_or_default());
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/sql/slt")).unwrap().map(Result::unwrap);
    let files = Vec::from_iter(files.filter(|file| file.file_name().to_string_lossy().contains(&wanted)));
    assert!(!files.is_empty(), "no file name has '{wanted}'");
    let mut failures = Vec::new();
    for file in files {
        let mut runner = Runner::new(|| Session::connect(&url));
        runner.with_normalizer(String::clone);
        failures.extend(runtime.block_on(runner.run_file_async(file.path())).err().map(|error| error.to_string()));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
