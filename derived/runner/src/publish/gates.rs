//! Failure injection: pauses a run at a chosen step until the test releases it, or forever to simulate a crash.

use parking_lot::Mutex;
use std::collections::HashMap;
use tokio::sync::oneshot;

/// What a run has just done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Its windows are its own.
    Claimed,
    /// All rows that it changes lie at their tablets.
    Staged,
    /// The master has made them a version; no tablet was told.
    Published,
}

/// Lets a run that has stopped go on; dropped, it never does.
pub type GoOn = oneshot::Sender<()>;
type Gates = HashMap<(String, Step), oneshot::Sender<GoOn>>;

static GATES: Mutex<Option<Gates>> = Mutex::new(None);

fn with<T>(f: impl FnOnce(&mut Gates) -> T) -> T {
    f(GATES.lock().get_or_insert_default())
}

/// The next run of this runner stops at this step; tells when it is there.
pub fn stop(runner: &str, step: Step) -> oneshot::Receiver<GoOn> {
    let (there, told) = oneshot::channel();
    with(|gates| gates.insert((runner.to_owned(), step), there));
    told
}

/// Called by runs.
pub async fn pass(runner: &str, step: Step) {
    if cfg!(feature = "testing")
        && let Some(there) = with(|gates| gates.remove(&(runner.to_owned(), step)))
    {
        let (go_on, told) = oneshot::channel();
        let _ = there.send(go_on);
        if told.await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
