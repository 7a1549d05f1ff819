//! The metrics `process_*`, under the names that all exporters use. Where `/proc` cannot be read, values are absent.

use std::fs;

use rustix::process::{Resource, getrlimit};

use super::Page;

/// The unit of times in `/proc`, whatever the kernel's own tick is.
const TICKS_PER_SECOND: f64 = 100.0;

pub(super) fn write(page: &mut Page<'_>, started_ms: i64) {
    let [stat, status] = ["/proc/self/stat", "/proc/self/status"].map(|path| fs::read_to_string(path).ok());
    let number = |key: &str| {
        let line = status.as_ref()?.lines().find_map(|line| line.strip_prefix(key))?;
        line.split_whitespace().next()?.parse::<f64>().ok()
    };
    let bytes = |key: &str| number(key).map(|kib| kib * 1024.0);
    let open = fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as f64);
    let most = getrlimit(Resource::Nofile).current.map(|limit| limit as f64);
    page.counter("cpu_seconds", "Seconds of processor time that this process has used")
        .set(stat.as_deref().and_then(cpu_seconds));
    page.gauge("resident_memory_bytes", "Bytes of this process that are in memory").set(bytes("VmRSS:"));
    page.gauge("virtual_memory_bytes", "Bytes of address space of this process").set(bytes("VmSize:"));
    page.gauge("threads", "Threads of this process").set(number("Threads:"));
    page.gauge("open_fds", "Files and sockets that this process has open").set(open);
    page.gauge("max_fds", "The most files and sockets that this process may have open").set(most);
    page.gauge("start_time_seconds", "When this process started, in Unix time")
        .set(started_ms as f64 / 1_000.0);
}

/// The program's name may hold any letter, so the fields are counted from the end of that name.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let mut ticks = stat.rsplit_once(") ")?.1.split(' ').skip(11).map(|field| field.parse::<f64>().ok());
    Some((ticks.next()?? + ticks.next()??) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::cpu_seconds;

    #[test]
    fn processor_time_is_user_time_and_system_time() {
        assert_eq!(cpu_seconds("7 (a) b) S 1 7 7 0 -1 4194304 90 0 3 0 150 25 8 9 20"), Some(1.75));
        assert_eq!(cpu_seconds("7 (a) S 1"), None);
    }
}
