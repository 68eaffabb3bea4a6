//! Webhook delivery: posts alert notices about derived tables, independently of all runs.
//!
//! Notices are delivered one at a time, each by the gateway that has taken it in the catalog. A failed delivery is retried with
//! exponential backoff until it succeeds or the notice expires.

use super::outbox::windows_json;
use cluster_client::Cluster;
use common::backoff::exponential_delay;
use common::version::RangeSet;
use common::{Error, Result};
use derived::Artifact;
use protocol::catalog::backups::{RESTORED, Restored};
use protocol::catalog::{AlertKind, Notice, table_state};
use protocol::environment;
use protocol::rpc::master::Command;
use reqwest::{Client, Url, header, redirect};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The timeout of one delivery attempt.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after the first failed attempt. It doubles after each further failure.
const BASE_RETRY_DELAY: Duration = Duration::from_secs(1);
/// This delay plus one attempt is less than [`TAKEOVER_TIMEOUT`], so a gateway that keeps retrying keeps its notice.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Another gateway takes over a notice that was last taken this long ago. The first gateway is presumed dead.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// A notice older than this is dropped after its next failed attempt.
const MAX_NOTICE_AGE: Duration = Duration::from_secs(86_400);

/// Where notices go.
#[derive(Clone, Debug)]
pub struct Webhook {
    url: Url,
    client: Client,
}

impl Webhook {
    /// One at this address.
    ///
    /// # Errors
    /// `InvalidArgument` if it is none.
    pub fn new(url: &str) -> Result<Self> {
        // The URL may hold a secret.
        let wrong = |why: &str| Error::invalid(format!("webhook: {why}: write https://host/path"));
        let url = Url::parse(url).map_err(|e| wrong(&e.to_string()))?;
        if !["http", "https"].contains(&url.scheme()) {
            return Err(wrong("its scheme is neither http nor https"));
        }
        // Following a redirect would turn the POST into a GET without the notice.
        let client = Client::builder().timeout(REQUEST_TIMEOUT).redirect(redirect::Policy::none()).build();
        Ok(Self { url, client: client.map_err(|e| Error::internal(format!("cannot create the HTTP client: {e}")))? })
    }

    async fn post(&self, body: &Value) -> std::result::Result<(), String> {
        let request = self.client.post(self.url.clone()).header(header::CONTENT_TYPE, "application/json").body(body.to_string());
        // The URL may hold a secret.
        match request.send().await.map_err(|e| e.without_url().to_string())?.status() {
            status if status.is_success() => Ok(()),
            status if status.is_redirection() => Err(format!("it answered {status}; redirects are not followed: configure the final URL")),
            status => Err(format!("it answered {status}")),
        }
    }
}

/// Tells the master of what begins and ends, as it is seen.
pub async fn report(cluster: Arc<Cluster>, mut seen: mpsc::Receiver<Vec<Command>>) {
    while let Some(commands) = seen.recv().await {
        for command in commands {
            if let Err(e) = cluster.submit(command).await {
                tracing::debug!(error = %e, "cannot submit an alert");
            }
        }
    }
}

/// Delivers the catalog's notices to the webhook until the future is dropped.
pub async fn deliver(cluster: Arc<Cluster>, webhook: Webhook) {
    let (mut retries, mut mine) = (0_u32, None);
    loop {
        let catalog = cluster.catalog();
        let is_paused = Restored::is_paused(catalog.record(RESTORED).map(|record| &**record));
        let Some(notice) = catalog.notices.values().next().filter(|_| !is_paused) else {
            cluster.catalog_after(catalog.version).await;
            continue;
        };
        let is_mine = mine == Some((notice.id, notice.taken));
        let held =
            notice.taken.filter(|_| !is_mine).map(|taken| taken.after(TAKEOVER_TIMEOUT)).filter(|until| *until > cluster.clock().now());
        if let Some(until) = held {
            let left = Duration::from_micros((until.0 - cluster.clock().now().0).unsigned_abs());
            let _ = tokio::time::timeout(left, cluster.catalog_after(catalog.version)).await;
            continue;
        }
        if let Err(e) = cluster.submit(Command::TakeNotice { notice: notice.id, taken: notice.taken }).await {
            tracing::debug!(error = %e, "cannot take a notice; another gateway may deliver it");
            mine = None;
            let _ = tokio::time::timeout(BASE_RETRY_DELAY, cluster.catalog_after(catalog.version)).await;
            continue;
        }
        mine = cluster.catalog().notices.get(&notice.id).map(|n| (n.id, n.taken));
        if try_deliver(&cluster, &webhook, notice).await {
            end(&cluster, notice.id).await;
            retries = 0;
        } else {
            tokio::time::sleep(exponential_delay(BASE_RETRY_DELAY, MAX_RETRY_DELAY, retries)).await;
            retries = retries.saturating_add(1);
        }
    }
}

/// Makes one delivery attempt. Returns true if the notice was delivered or has expired.
async fn try_deliver(cluster: &Cluster, webhook: &Webhook, notice: &Notice) -> bool {
    let Err(error) = webhook.post(&body(cluster, notice)).await else { return true };
    let is_too_old = notice.at.after(MAX_NOTICE_AGE) < cluster.clock().now();
    tracing::warn!(table = %notice.name, %error, given_up = is_too_old, "webhook delivery failed");
    is_too_old
}

/// Nobody else tells it while the master is away, so this goes on.
async fn end(cluster: &Cluster, notice: u64) {
    while let Err(e) = cluster.submit(Command::EndNotice { notice }).await {
        tracing::debug!(error = %e, "cannot mark a notice as delivered; retrying");
        tokio::time::sleep(BASE_RETRY_DELAY).await;
    }
}

fn body(cluster: &Cluster, notice: &Notice) -> Value {
    let catalog = cluster.catalog();
    let definition = catalog.definitions.values().find(|d| d.table == notice.alert.table);
    let owner = definition.and_then(|d| Artifact::from_document(&d.document).ok()).and_then(|a| a.owner);
    let mut notice = notice.clone();
    notice.alert.error = table_state::alert_error(&catalog, &notice.alert);
    document(&notice, owner.or_else(|| notice.alert.owner.clone()))
}

fn document(notice: &Notice, owner: Option<String>) -> Value {
    let alert = &notice.alert;
    let (trouble, predicate) = match alert.trouble {
        AlertKind::Failed => ("failed", "has failed"),
        AlertKind::Stale => ("stale", "is stale"),
        AlertKind::Connector => ("disconnected", "has a failing connector"),
    };
    let (environment, table) = environment::split(&notice.name);
    let text = match notice.over {
        true => format!("the alert of {} has ended: it was {trouble} since {}", notice.name, alert.since),
        false => format!("{} {}: {}", notice.name, predicate, chat_text(&alert.error)),
    };
    json!({
        "id": notice.id,
        "event": if notice.over { "recovered" } else { trouble },
        "trouble": trouble,
        "table": table,
        "environment": environment,
        "owner": owner,
        "at": notice.at.to_rfc3339(),
        "since": alert.since.to_rfc3339(),
        "windows": if alert.windows == RangeSet::all() { Value::Null } else { windows_json(&alert.windows) },
        "error": alert.error,
        "text": text,
    })
}

/// Chat services render `text` as markup. An error may quote row values, so one with markup characters becomes a code span.
fn chat_text(error: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || " ,:;()'\"-".contains(c);
    if error.chars().all(is_plain) {
        return error.to_owned();
    }
    let escape = |c: char| match c {
        '&' => "&amp;".to_owned(),
        '<' => "&lt;".to_owned(),
        '>' => "&gt;".to_owned(),
        '`' => "'".to_owned(),
        '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => " ".to_owned(),
        c if c.is_control() => " ".to_owned(),
        c => c.to_string(),
    };
    format!("`{}`", error.chars().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::time::Micros;
    use protocol::catalog::Alert;

    #[test]
    fn an_address_is_checked_and_a_notice_says_it_all() {
        for wrong in ["hooks.example.com", "ftp://x/y", ""] {
            assert!(Webhook::new(wrong).unwrap_err().message.contains("https://"), "{wrong}");
        }
        let alert = Alert { error: "no memory".into(), windows: RangeSet::of(Micros(0), Micros(1)), ..Alert::default() };
        let notice = Notice { id: 7, name: "app__next.days".into(), alert, ..Notice::default() };
        let begun = document(&notice, Some("ann".into()));
        assert_eq!([&begun["event"], &begun["table"], &begun["environment"], &begun["owner"]], ["failed", "app.days", "next", "ann"]);
        assert_eq!(begun["text"], "app__next.days has failed: no memory");
        let over = document(&Notice { over: true, ..notice }, None);
        assert_eq!((&over["event"], &over["trouble"]), (&"recovered".into(), &"failed".into()));
    }

    #[test]
    fn an_error_cannot_become_chat_markup() {
        assert_eq!(chat_text("bad '<!channel>\n`[x](y)'"), "`bad '&lt;!channel&gt; '[x](y)'`");
    }

    #[tokio::test]
    async fn a_redirect_is_no_delivery() {
        use axum::routing::any;
        let router =
            axum::Router::new().route("/hook", any(async || axum::response::Redirect::to("/login"))).route("/login", any(async || "ok"));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _server = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(axum::serve(listener, router).into_future()));
        let post = async |path: &str| Webhook::new(&format!("http://{address}{path}")).unwrap().post(&json!({})).await;
        assert!(post("/hook").await.unwrap_err().contains("303"));
        assert_eq!(post("/login").await, Ok(()));
    }
}
