//! The memory of this process: the settings of the allocator, and the resident set size.

/// The name and value of the environment variable that makes glibc keep large freed allocations for reuse, grow the
/// heap in large steps and use huge pages. The systemd service units also set the variable. These settings cut the
/// training time of a decoder language model by a quarter.
pub const ALLOCATOR: (&str, &str) = (
    "GLIBC_TUNABLES",
    "glibc.malloc.hugetlb=1:glibc.malloc.mmap_threshold=4294967296:\
     glibc.malloc.trim_threshold=268435456:glibc.malloc.top_pad=67108864",
);

/// Re-executes this program with [`ALLOCATOR`] set, because glibc reads it only at startup. Does nothing if the
/// variable is already set or `exec` fails. Call this function before starting any other work.
pub fn reexec_with_allocator_settings() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if std::env::var_os(ALLOCATOR.0).is_none()
        && let Ok(program) = std::env::current_exe()
    {
        use std::os::unix::process::CommandExt as _;
        let mut arguments = std::env::args_os();
        let mut command = std::process::Command::new(program);
        if let Some(name) = arguments.next() {
            command.arg0(name);
        }
        // `exec` returns only on failure.
        let _ = command.args(arguments).env(ALLOCATOR.0, ALLOCATOR.1).exec();
    }
}

/// Returns the resident set size in bytes, or `None` if the system does not report it.
pub fn resident_bytes() -> Option<u64> {
    read_status_bytes("VmRSS:")
}

/// Returns the peak of [`resident_bytes`].
pub fn peak_resident_bytes() -> Option<u64> {
    read_status_bytes("VmHWM:")
}

/// Reads a field of `/proc/self/status` and converts it from kibibytes to bytes.
fn read_status_bytes(name: &str) -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let number: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    number.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn resident_and_peak_memory_are_plausible() {
        let now = resident_bytes().unwrap();
        assert!(now > 100_000 && now < 1 << 40, "{now}");
        assert!(peak_resident_bytes().unwrap() >= now / 2);
    }
}
