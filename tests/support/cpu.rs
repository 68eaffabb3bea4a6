//! A weighted semaphore that keeps CPU-heavy tests from starving timing-sensitive cluster tests.
//!
//! Four normal tests, two normal tests and a heavy one, or two heavy tests run at once. The first call in a test sets its weight,
//! and later calls do nothing. A heavy test therefore calls [`heavy`] before it starts a cluster.

use std::cell::OnceCell;
use std::sync::{Condvar, Mutex};

const CAPACITY: usize = 4;

static STATE: Mutex<State> = Mutex::new(State { used: 0, next_ticket: 0, now_serving: 0 });
static CHANGED: Condvar = Condvar::new();

thread_local! {
    /// The harness runs each test on its own thread, so the permit is released when the test ends.
    static PERMIT: OnceCell<Permit> = const { OnceCell::new() };
}

/// Tickets make the semaphore first-in, first-out, so that light tests cannot starve a heavy one.
struct State {
    used: usize,
    next_ticket: u64,
    now_serving: u64,
}

struct Permit {
    weight: usize,
}

impl Permit {
    fn acquire(weight: usize) -> Self {
        let mut state = STATE.lock().unwrap();
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        let mut state = CHANGED.wait_while(state, |state| state.now_serving != ticket || state.used + weight > CAPACITY).unwrap();
        state.now_serving += 1;
        state.used += weight;
        CHANGED.notify_all();
        Self { weight }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        STATE.lock().unwrap().used -= self.weight;
        CHANGED.notify_all();
    }
}

fn reserve(weight: usize) {
    PERMIT.with(|permit| {
        permit.get_or_init(|| Permit::acquire(weight));
    });
}

/// Admits a test that mostly waits. Starting a cluster calls this.
pub fn normal() {
    reserve(1);
}

/// Admits a test that keeps a core busy. At most two run at once.
pub fn heavy() {
    reserve(CAPACITY / 2);
}

/// Admits a test that needs the whole machine.
pub fn exclusive() {
    reserve(CAPACITY);
}
