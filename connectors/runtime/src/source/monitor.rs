//! The polls of a source's schemas, warnings and health. Each has its own task, so that none delays the stream or another poll.

use super::session::CALL_TIMEOUT;
use crate::worker::within;
use connector_api::{Finding, Health, Layout, Result, Source};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

const SCHEMA_POLL_INTERVAL: Duration = Duration::from_secs(3);
const HEALTH_POLL_INTERVAL: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const WARNING_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The answer to a poll. It can be older than the last arrangement.
pub(super) enum News {
    Described(Result<Vec<Result<Layout>>>),
    Checked(Vec<Finding>),
    Warnings(Vec<String>),
    Health(Health),
}

pub(super) struct Monitor {
    news: mpsc::Receiver<News>,
    repeats_checks: Arc<AtomicBool>,
    _tasks: JoinSet<()>,
}

impl Monitor {
    /// Only a failed description is reported, because a refused connection is no reason to end a working stream.
    pub fn start(source: &Arc<dyn Source>) -> Self {
        let ((sender, news), mut tasks, repeats_checks) = (mpsc::channel(1), JoinSet::new(), Arc::new(AtomicBool::new(false)));
        tasks.spawn(poll(source.clone(), sender.clone(), SCHEMA_POLL_INTERVAL, |source| async move {
            Some(News::Described(within(CALL_TIMEOUT, source.describe_each()).await))
        }));
        tasks.spawn(poll(source.clone(), sender.clone(), HEALTH_POLL_INTERVAL, |source| async move {
            within(CALL_TIMEOUT, source.health()).await.ok().map(News::Health)
        }));
        tasks.spawn(poll(source.clone(), sender.clone(), WARNING_POLL_INTERVAL, |source| async move {
            within(CALL_TIMEOUT, source.warnings()).await.ok().flatten().map(News::Warnings)
        }));
        let is_wanted = repeats_checks.clone();
        tasks.spawn(poll(source.clone(), sender, CHECK_INTERVAL, move |source| {
            let is_wanted = is_wanted.load(Ordering::Relaxed);
            async move { if is_wanted { within(CALL_TIMEOUT, source.check()).await.ok().map(News::Checked) } else { None } }
        }));
        Self { news, repeats_checks, _tasks: tasks }
    }

    /// Turns the polls of the setup checks on or off.
    pub fn repeat_checks(&self, is_on: bool) {
        self.repeats_checks.store(is_on, Ordering::Relaxed);
    }

    /// `None` if all tasks have panicked. It is cancel safe.
    pub async fn next(&mut self) -> Option<News> {
        self.news.recv().await
    }
}

async fn poll<F: Future<Output = Option<News>>>(
    source: Arc<dyn Source>,
    sender: mpsc::Sender<News>,
    interval: Duration,
    ask: impl Fn(Arc<dyn Source>) -> F,
) {
    loop {
        tokio::time::sleep(interval).await;
        let answer = ask(source.clone());
        if let Some(news) = answer.await
            && sender.send(news).await.is_err()
        {
            return;
        }
    }
}
