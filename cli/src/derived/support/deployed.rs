//! Fetches a table's deployed definition, and describes who applied it and from which commit.

use crate::client::{Client, ErrorResponse, Unreachable, UrlArgs, made_by};
use anyhow::Result;
use derived::artifact::RefreshStatus;
use reqwest::Method;
use serde_json::{Map, Value};
use std::path::Path;
use std::time::Duration;

/// How long a local command waits for the status of a table.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// What people ask of it.
const KEYS: [&str; 6] = ["yaml", "source", "fingerprint", "applied_at", "applied_by", "paused"];

/// The definition as a gateway has it, with the author of its commit if the repository of the project in `dir` knows it; `None`: none
/// answers, or it has none.
pub async fn deployed(url: &UrlArgs, table: &str, dir: &Path) -> Result<Option<Value>> {
    match Client::new(&url.url)?.get::<Value>(&["derived", table]).await {
        Ok(found) => {
            let mut said: Map<String, Value> = KEYS.into_iter().map(|key| (key.to_owned(), found[key].clone())).collect();
            let author = found["applied_by"]["commit"].as_str().and_then(|commit| made_by(dir, commit));
            said.insert("commit_author".to_owned(), author.into());
            Ok(Some(said.into()))
        }
        Err(e) if e.is::<Unreachable>() || e.downcast_ref::<ErrorResponse>().is_some_and(|r| r.status.as_u16() == 404) => Ok(None),
        Err(e) => Err(e),
    }
}

/// The state and index sizes of a table; `None` if no gateway tells them in time, which must not fail a local command.
pub async fn refresh_status(url: &UrlArgs, table: &str) -> Option<RefreshStatus> {
    let client = Client::new(&url.url).ok()?;
    let request = client.request(Method::GET, &["derived", table, "explain"]).timeout(STATUS_TIMEOUT);
    serde_json::from_value(client.json::<Value>(request).await.ok()?["refresh"]["deployed"].clone()).ok()?
}

/// Since when it is applied, whose change that was, and whether a project of this fingerprint says the same.
pub fn describe(deployed: &Value, project: Option<&Value>) -> String {
    let text = |key: &str| deployed["applied_by"][key].as_str().filter(|t| !t.is_empty());
    let mut out = deployed["applied_at"].as_str().unwrap_or_default().to_owned();
    // Who follows a repository applies in the name of its authors.
    let author = deployed["commit_author"].as_str().filter(|author| text("who") != Some(*author));
    for (before, said) in [(" by ", text("who")), (", commit ", text("commit")), (" of ", author), (": ", text("why"))] {
        out.extend(said.into_iter().flat_map(|t| [before, t]));
    }
    if project.is_some_and(|fingerprint| deployed["fingerprint"] != *fingerprint) {
        out.push_str(" (the project's definition now differs)");
    }
    out
}

/// A table that the project does not have.
pub fn show(table: &str, deployed: &Value, json: bool) -> Result<()> {
    if json {
        println!("{}", serde_json::to_string_pretty(deployed)?);
        return Ok(());
    }
    println!("{table}\n  applied: {}\n", describe(deployed, None));
    let [yaml, source] = ["yaml", "source"].map(|key| deployed[key].as_str().unwrap_or_default().trim_end());
    println!("{yaml}");
    // Inline SQL is there already.
    if source.lines().next().is_some_and(|line| !yaml.contains(line)) {
        println!("\n{source}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn who_has_applied_it_is_told_apart_from_who_has_written_it() {
        let applied = |who: &str| {
            let by = json!({ "who": who, "why": "asked for", "commit": "c0ffee" });
            describe(
                &json!({ "applied_at": "then", "applied_by": by, "commit_author": "Ann <a@b>", "fingerprint": "f" }),
                Some(&"f".into()),
            )
        };
        assert_eq!(applied("bob"), "then by bob, commit c0ffee of Ann <a@b>: asked for");
        assert_eq!(applied("Ann <a@b>"), "then by Ann <a@b>, commit c0ffee: asked for");
        assert_eq!(describe(&json!({ "applied_at": "then", "applied_by": null, "commit_author": null }), None), "then");
    }
}
