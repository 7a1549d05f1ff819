//! Threads for one kind of work, so that this work cannot hold up the rest of the process.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// A runtime beside the main one. It ends in the background, because async code drops it and must not block.
pub struct SideRuntime {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl SideRuntime {
    pub fn new(name: &str, threads: usize) -> io::Result<SideRuntime> {
        let runtime =
            Builder::new_multi_thread().worker_threads(threads).thread_name(name).enable_all().build()?;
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
