//! A step that repeats on its own thread while a test does something else.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// Stops when dropped, so a failed test leaves no thread behind.
pub struct Background<T> {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<T>>,
}

impl<T: Default + Send + 'static> Background<T> {
    /// Calls `step` with its state again and again, with `pause` in between.
    pub fn repeat(pause: Duration, mut step: impl FnMut(&mut T) + Send + 'static) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut state = T::default();
            while !stopped.load(Ordering::Relaxed) {
                step(&mut state);
                std::thread::sleep(pause);
            }
            state
        });
        Self { stop, thread: Some(thread) }
    }

    /// Whether a step has panicked.
    pub fn has_failed(&self) -> bool {
        self.thread.as_ref().is_some_and(JoinHandle::is_finished)
    }

    /// Stops and returns the state. A panic of a step is passed on.
    pub fn finish(mut self) -> T {
        self.stop.store(true, Ordering::Relaxed);
        let thread = self.thread.take().expect("only `finish` takes the thread");
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // A panic of the thread has been printed, and the test is failing already.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
