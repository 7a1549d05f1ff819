//! Threads for one kind of work, so that this work cannot hold up the rest of the process.

use std::io;

use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::{Builder, Handle, Runtime};
use tracing::debug;

/// On a busy core, such a thread gets a third of the time of an ordinary thread. So its work never stands still.
const NICER_BY: i32 = 5;

/// A runtime beside the main one. It ends in the background, because async code drops it and must not block.
pub struct SideRuntime {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl SideRuntime {
    pub fn new(name: &str, threads: usize) -> io::Result<SideRuntime> {
        SideRuntime::start(&mut Builder::new_multi_thread(), name, threads)
    }

    /// If the cores are busy, the other threads of the process go first. Linux keeps a nice value for each thread.
    pub fn with_low_priority(name: &str, threads: usize) -> io::Result<SideRuntime> {
        // A thread inherits the value of the thread that starts it, so a step from its own value would add up.
        let nice = getpriority_process(None).map(|of_process| of_process + NICER_BY);
        let lower = move || {
            if let Err(error) = nice.and_then(|nice| setpriority_process(None, nice)) {
                debug!(%error, "the system keeps the priority of this thread");
            }
        };
        SideRuntime::start(Builder::new_multi_thread().on_thread_start(lower), name, threads)
    }

    fn start(builder: &mut Builder, name: &str, threads: usize) -> io::Result<SideRuntime> {
        let runtime = builder.worker_threads(threads).thread_name(name).enable_all().build()?;
        Ok(SideRuntime { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for SideRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
