//! The event loop of one attempt: it feeds the stream, the copies and the polls to the ledger, one at a time.
//!
//! When a table leaves or joins the stream, only the stream starts again. Copies continue.

use super::copy::{Copier, Step};
use super::monitor::{Monitor, News};
use super::session::{Session, table_findings};
use super::stream::Stream;
use super::table::CapturedTable;
use super::verify::{self, Probe};
use super::{arrangement, retention};
use connector_api::{Event, Failure, Result};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How often timers and the status are looked at.
const TICK: Duration = Duration::from_millis(250);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest time between the starts of two streams.
const RESTART_INTERVAL: Duration = Duration::from_millis(100);

enum Input {
    Events(Option<Vec<Event>>),
    Step(Step),
    News(News),
    Tick,
}

struct Attempt {
    copier: Copier,
    monitor: Monitor,
    /// What the driver says that a snapshot waits for.
    waits_for: Option<String>,
    next_tick: Instant,
    next_maintenance: Instant,
}

/// Ends only with a failure of the whole source.
pub(super) async fn run(session: Session<'_>) -> Result<()> {
    let (context, source, probe) = (session.context, session.source.clone(), Arc::<Probe>::default());
    tokio::select! {
        outcome = follow(session, &probe) => outcome,
        never = verify::serve(context, source.as_ref(), &probe) => match never {},
    }
}

async fn follow(mut session: Session<'_>, probe: &Arc<Probe>) -> Result<()> {
    let (monitor, now) = (Monitor::start(&session.source), Instant::now());
    let mut attempt = Attempt { copier: Copier::default(), monitor, waits_for: None, next_tick: now, next_maintenance: now };
    loop {
        let began = Instant::now();
        arrangement::arrange(&mut session).await?;
        attempt.copier.advance(&mut session).await?;
        let mut stream = Stream::open(&mut session, probe.clone()).await?;
        while !session.is_outdated && !can_join(&session, stream.as_ref()) {
            let input = attempt.next(stream.as_mut()).await?;
            attempt.handle(&mut session, stream.as_mut(), input).await?;
        }
        if let Some(stream) = stream {
            stream.close(&mut session).await?;
        }
        sleep_until(began + RESTART_INTERVAL).await;
    }
}

/// A copied table waits for the end of a transaction, whose writes would otherwise be undone.
fn can_join(session: &Session<'_>, stream: Option<&Stream>) -> bool {
    session.ledger.tables.iter().any(CapturedTable::is_copied) && !stream.is_some_and(Stream::has_written)
}

impl Attempt {
    async fn next(&mut self, stream: Option<&mut Stream>) -> Result<Input> {
        let events = async move {
            match stream {
                Some(stream) => stream.next().await,
                None => std::future::pending().await,
            }
        };
        Ok(tokio::select! {
            events = events => Input::Events(events),
            step = self.copier.next() => Input::Step(step?),
            news = self.monitor.next() => Input::News(news.ok_or_else(|| Failure::transient("the driver panicked: see the log"))?),
            () = sleep_until(self.next_tick) => Input::Tick,
        })
    }

    async fn handle(&mut self, session: &mut Session<'_>, stream: Option<&mut Stream>, input: Input) -> Result<()> {
        match (input, stream) {
            (Input::Events(events), Some(stream)) => stream.consume(session, events).await?,
            (Input::Events(_), None) => {}
            (Input::Step(step), _) => {
                self.copier.record(session, step).await?;
                self.copier.advance(session).await?;
            }
            (Input::News(News::Described(described)), _) => {
                let described = described?;
                session.is_outdated |= session.differs(&described);
                // Only the checks tell a lock from an obstacle that stops the table.
                self.monitor.repeat_checks(!session.findings.is_empty() || described.iter().any(Result::is_err));
            }
            (Input::News(News::Checked(findings)), _) => {
                session.is_outdated |= !table_findings(&findings).keys().eq(session.findings.keys())
            }
            (Input::News(News::Warnings(warnings)), _) => {
                session.warnings = warnings;
                session.report_warnings();
            }
            (Input::News(News::Health(health)), _) => {
                retention::record(session.context, &health)?;
                self.waits_for = health.waits_for;
            }
            (Input::Tick, stream) => self.tick(session, stream).await?,
        }
        Ok(())
    }

    async fn tick(&mut self, session: &mut Session<'_>, stream: Option<&mut Stream>) -> Result<()> {
        let streaming = stream.map(|stream| stream.watch(session)).transpose()?.flatten();
        if self.next_maintenance <= Instant::now() {
            arrangement::maintain(session).await?;
            self.next_maintenance = Instant::now() + MAINTENANCE_INTERVAL;
        }
        self.copier.advance(session).await?;
        let detail = self.copier.detail(session, self.waits_for.as_deref()).into_iter().chain(streaming).reduce(|a, b| format!("{a}; {b}"));
        session.context.claim.report(|report| report.detail = detail);
        self.next_tick = Instant::now() + TICK;
        Ok(())
    }
}
