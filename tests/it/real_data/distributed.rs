//! The example queries give their known answers when they are forced over several tasks.

use super::oracle::Trial;

#[test]
#[ignore = "long: run by .ci/long"]
fn chat_answers_over_several_tasks() {
    let Some(trial) = Trial::start_distributed("chat_answers_over_several_tasks", "chat", "gitter-chat") else { return };
    trial.ingest("raw.messages", &["messages.jsonl.gz"], None);
    trial.split("raw.messages");
    trial.assert_distributed_answers(&["raw_lines"]);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn github_answers_over_several_tasks() {
    let Some(trial) = Trial::start_distributed("github_answers_over_several_tasks", "github", "gharchive-20150101") else { return };
    trial.ingest("raw.events", &["2015-01-01-0.jsonl.gz", "2015-01-01-1.jsonl.gz"], None);
    trial.split("raw.events");
    trial.assert_distributed_answers(&[]);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn flights_answers_over_several_tasks() {
    let Some(trial) = Trial::start_distributed("flights_answers_over_several_tasks", "flights", "nycflights13") else { return };
    for table in ["flights", "weather", "planes", "airports", "airlines"] {
        trial.ingest(&format!("raw.{table}"), &[&format!("{table}.csv.gz")], None);
    }
    trial.split("raw.flights");
    trial.assert_distributed_answers(&[]);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn wikipedia_answers_over_several_tasks() {
    let Some(trial) = Trial::start_distributed("wikipedia_answers_over_several_tasks", "wikipedia", "wikiticker-20150912") else { return };
    trial.ingest_numbered("raw.edits", "edits.jsonl.gz", "line", "2015-09-13");
    trial.derive();
    trial.split("raw.edits");
    trial.assert_distributed_answers(&[]);
}
