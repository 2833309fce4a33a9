//! How much memory this process may use, on Linux.

use std::path::Path;

/// Returns the smallest of the installed memory and this process's cgroup limits, in bytes, or `None` if all are
/// unknown.
pub fn machine_memory() -> Option<u64> {
    read_memory_limit(Path::new("/"))
}

/// Reads the memory limit from `proc/meminfo` and from the cgroup files under `root`. Either source suffices, because a
/// sandbox may hide the other.
fn read_memory_limit(root: &Path) -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let installed = read("proc/meminfo".as_ref()).lines().find_map(|line| {
        let kibibytes = line.strip_prefix("MemTotal:")?.strip_suffix("kB")?;
        kibibytes.trim().parse::<u64>().ok()?.checked_mul(1024)
    });
    let mut limits = Vec::from_iter(installed);
    for line in read("proc/self/cgroup".as_ref()).lines() {
        // `0::/PATH` in version 2 of control groups, `N:memory:/PATH` in version 1.
        let (mount, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        let limit =
            |group| read(&Path::new(mount).join(group).join(file)).trim().parse::<u64>().ok();
        let found = Path::new(group.trim_start_matches('/')).ancestors().filter_map(limit);
        // Version 1 writes "no limit" as a number near 2^63.
        limits.extend(found.filter(|bytes| *bytes < 1 << 62));
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        read_memory_limit(root.path())
    }

    #[test]
    fn the_smallest_limit_counts_and_either_source_is_enough() {
        let machine = ("proc/meminfo", "MemTotal:  8 kB\nMemFree: 1 kB\n");
        let cgroup_v2_files = [
            ("proc/self/cgroup", "0::/system.slice/aggregator.service\n"),
            ("sys/fs/cgroup/system.slice/aggregator.service/memory.max", "max\n"),
            ("sys/fs/cgroup/system.slice/memory.max", "5000\n"),
        ];
        assert_eq!(limit(&[machine]), Some(8192));
        assert_eq!(limit(&cgroup_v2_files), Some(5000));
        assert_eq!(limit(&[&cgroup_v2_files[..], &[machine]].concat()), Some(5000));
        let cgroup_v1_membership = ("proc/self/cgroup", "5:cpu:/\n4:memory:/pod\n");
        let file = "sys/fs/cgroup/memory/memory.limit_in_bytes";
        assert_eq!(limit(&[machine, cgroup_v1_membership, (file, "4096\n")]), Some(4096));
        assert_eq!(limit(&[cgroup_v1_membership, (file, "9223372036854771712\n")]), None);
    }
}
