//! The limit of memory that a container or a systemd unit gives to this process.

use std::fs;
use std::path::Path;

use crate::config::memory::MemoryLimit;

pub fn memory_limit() -> MemoryLimit {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    MemoryLimit(lowest_limit(&groups, Path::new("/sys/fs/cgroup")))
}

/// A group above the process's own can have the limit. A container may see its own group at the mount's root.
fn lowest_limit(groups: &str, mount: &Path) -> Option<u64> {
    let limit_of = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (root, files) = match controllers {
            // Above `memory.high`, the kernel slows the process down to a standstill.
            "" => (mount.to_owned(), &["memory.max", "memory.high"][..]),
            "memory" => (mount.join("memory"), &["memory.limit_in_bytes"][..]),
            _ => return None,
        };
        let above = Path::new(group.trim_start_matches('/')).ancestors().map(|group| root.join(group));
        let paths = above.flat_map(|group| files.iter().map(move |file| group.join(file)));
        paths.filter_map(|path| fs::read_to_string(path).ok()?.trim().parse::<u64>().ok()).min()
    };
    groups.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_the_process_counts_in_both_versions_of_cgroups() {
        let mount = tempfile::tempdir().unwrap();
        let write = |file: &str, text: &str| {
            let path = mount.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("pods/one/memory.max", "max\n");
        assert_eq!(lowest_limit("0::/pods/one\n", mount.path()), None);
        write("pods/memory.max", "1000\n");
        assert_eq!(lowest_limit("0::/pods/one\n", mount.path()), Some(1000));
        write("pods/one/memory.high", "800\n");
        assert_eq!(lowest_limit("0::/pods/one\n", mount.path()), Some(800));
        write("memory/memory.limit_in_bytes", "500\n");
        assert_eq!(lowest_limit("5:cpu:/pods\n4:memory:/docker/unseen\n", mount.path()), Some(500));
    }
}
