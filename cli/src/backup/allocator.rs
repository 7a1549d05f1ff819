//! glibc keeps freed buffers of some megabytes for later, so a backup would hold the memory of its first copy for ever.
//! A fixed threshold makes it return them. Without unsafe code, only the environment of a new program can set that.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

const THRESHOLD: &str = "MALLOC_MMAP_THRESHOLD_";
const THRESHOLD_BYTES: &str = "262144";
const TUNABLES: &str = "GLIBC_TUNABLES";
/// Each buffer is then mapped anew. With small pages, its faults would take a quarter of the processor time.
const HUGE_PAGES: &str = "glibc.malloc.hugetlb=1";

/// Starts this program anew in the same process. It returns if the threshold is set already, or if that start fails.
pub fn restart_with_threshold() {
    if !cfg!(target_env = "gnu") || env::var_os(THRESHOLD).is_some() {
        return;
    }
    let mut words = env::args_os();
    let (Ok(program), Some(name)) = (env::current_exe(), words.next()) else { return };
    let tunables = env::var_os(TUNABLES).unwrap_or_else(|| HUGE_PAGES.into());
    let mut command = Command::new(program);
    let _ = command.arg0(name).args(words).env(THRESHOLD, THRESHOLD_BYTES).env(TUNABLES, tunables).exec();
}
