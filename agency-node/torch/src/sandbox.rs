//! The sandbox that the trainer program enters before it receives any training data.
//!
//! The program can still use its socket to the node, allocate memory and start threads. Landlock restricts only the
//! calling thread and the threads that it starts later, so file access is restricted before any other thread exists.
//! System calls are filtered after the compute device is opened.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use landlock::{
    ABI, Access, AccessFs, AccessNet, PathFd, RestrictionStatus, Ruleset, RulesetAttr,
    RulesetCreatedAttr, RulesetStatus, Scope, path_beneath_rules,
};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch,
};
use tributary_training::remote::{Confinement, PrivatePaths};

/// The result of restricting file access: the restriction was either applied or found to be unavailable.
#[derive(Debug)]
pub struct FileLock {
    is_enforced: bool,
    allows_gpu: bool,
}

/// Restricts this thread, and those that it starts later, to reading base models. If `gpu` is set, the threads may also
/// use the GPU's device files and load libraries, because CUDA loads GPU kernels on first use.
///
/// # Errors
/// Fails if Linux supports Landlock but refuses these rules.
pub fn lock_files(assets: Option<&Path>, gpu: Option<&Confinement>) -> Result<FileLock, String> {
    let (mut files, mut devices) = (readable_asset_paths(assets), Vec::new());
    if let Some(gpu) = gpu {
        let library_path = std::env::var_os("LD_LIBRARY_PATH").unwrap_or_default();
        // pip installs NVIDIA's libraries in `nvidia`, two folders above `torch/lib`.
        let torch_folders =
            std::env::split_paths(&library_path).filter(|folder| folder.is_absolute());
        let torch_folders = torch_folders.flat_map(|folder| [folder.join("../../nvidia"), folder]);
        // The parent of the base model directory is the data directory, which holds the node's keys. An older node
        // names no secrets.
        let data_dir = assets.and_then(Path::parent).filter(|_| !gpu.is_simulation);
        let mut secrets = gpu.secrets.clone();
        secrets.extend(data_dir.map(Path::to_owned));
        let private = PrivatePaths::new(&secrets, &gpu.records);
        files.extend(gpu.clone().opening(torch_folders, &private).readable);
        devices.clone_from(&gpu.devices);
    }
    keep_proc_entries(files.iter().chain(&devices));
    let abi = ABI::V6;
    let device_access =
        AccessFs::ReadFile | AccessFs::WriteFile | AccessFs::IoctlDev | AccessFs::Truncate;
    let lock = || -> Result<RestrictionStatus, landlock::RulesetError> {
        Ruleset::default()
            .handle_access(AccessFs::from_all(abi))?
            .handle_access(AccessNet::from_all(abi))?
            .scope(Scope::from_all(abi))?
            .create()?
            .add_rules(path_beneath_rules(&files, AccessFs::from_read(abi)))?
            .add_rules(path_beneath_rules(&devices, device_access))?
            .restrict_self()
    };
    let status = lock().map_err(|e| format!("cannot restrict file access: {e}"))?.ruleset;
    Ok(FileLock { is_enforced: status != RulesetStatus::NotEnforced, allows_gpu: gpu.is_some() })
}

/// Filters the system calls of all threads, including those that a GPU's libraries have started. Returns a description
/// of the restrictions in effect.
///
/// # Errors
/// Fails if neither this filter nor the file restriction can be enforced.
pub fn filter_calls(files: &FileLock) -> Result<String, String> {
    filter_calls_with(files, seccompiler::apply_filter_all_threads)
}

fn filter_calls_with(
    lock: &FileLock,
    apply: impl Fn(&[seccompiler::sock_filter]) -> Result<(), seccompiler::Error>,
) -> Result<String, String> {
    let filter_result =
        build_seccomp_filter().map_err(|e| format!("cannot build the system call filter: {e}"));
    let filter_result = filter_result.and_then(|filter| {
        apply(&filter).map_err(|e| format!("cannot apply the system call filter: {e}"))
    });
    let files = match (lock.is_enforced, lock.allows_gpu) {
        (true, false) => "file access limited to base models",
        (true, true) => "file access limited to base models, libraries and the GPU",
        (false, _) => "file access limited only by user permissions",
    };
    match filter_result {
        Ok(()) => Ok(format!("no network, no other programs, {files}")),
        // A container may forbid installing a seccomp filter. Continue with only the file restriction.
        Err(_) if lock.is_enforced => {
            Ok(format!("{files}; network and other programs are not restricted"))
        }
        Err(error) => Err(error),
    }
}

/// Keeps the paths under `/proc` open until the process ends. A Landlock rule belongs to an inode, and `/proc` creates
/// new inodes once the kernel has dropped the unused ones from its cache, as it does when memory is short.
fn keep_proc_entries<'a>(paths: impl Iterator<Item = &'a PathBuf>) {
    let entries = paths.filter(|path| path.starts_with("/proc")).flat_map(PathFd::new);
    entries.for_each(std::mem::forget);
}

/// Returns the base model directory and the files that its symbolic links point to.
fn readable_asset_paths(assets: Option<&Path>) -> Vec<PathBuf> {
    let Some(folder) = assets.filter(|folder| folder.is_dir()) else { return Vec::new() };
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let links = entries.filter_map(|entry| std::fs::canonicalize(entry.path()).ok());
    links.filter(|path| path.is_file()).chain([folder.to_owned()]).collect()
}

/// Builds the seccomp filter, under which forbidden system calls fail with `EPERM` and all others are allowed.
fn build_seccomp_filter() -> Result<BpfProgram, seccompiler::BackendError> {
    let Confinement { refused_calls, own_calls, .. } = Confinement::new(false);
    let refused = refused_calls.into_iter().map(|call| (call, Vec::new()));
    let mut rules: BTreeMap<i64, _> = refused.collect();
    let pid_differs_from =
        |id| SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Ne, id);
    for call in own_calls {
        // Refuse these calls unless their first argument is this process's ID, or 0, which also means this process.
        let conditions =
            vec![pid_differs_from(0)?, pid_differs_from(u64::from(std::process::id()))?];
        rules.insert(call, vec![SeccompRule::new(conditions)?]);
    }
    let arch = TargetArch::try_from(std::env::consts::ARCH)?;
    let refuse = SeccompAction::Errno(libc::EPERM as u32);
    SeccompFilter::new(rules, SeccompAction::Allow, refuse, arch)?.try_into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use std::io::ErrorKind::PermissionDenied;
    use std::net::TcpListener;
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;

    /// The test enters the sandbox in a separate thread, so that other tests are not restricted.
    #[test]
    fn sandboxed_thread_can_open_only_base_models() {
        let dir = tempfile::tempdir().unwrap();
        let (assets, outside) = (dir.path().join("assets"), dir.path().join("outside"));
        std::fs::create_dir(&assets).unwrap();
        for file in [&assets.join("base"), &outside, &dir.path().join("linked")] {
            std::fs::write(file, "x").unwrap();
        }
        std::os::unix::fs::symlink(dir.path().join("linked"), assets.join("link")).unwrap();
        let sandboxed_thread = std::thread::spawn(move || {
            let lock = lock_files(Some(&assets), None).unwrap();
            let description = filter_calls_with(&lock, seccompiler::apply_filter).unwrap();
            let read = |path: &Path| std::fs::read(path).map(|_| ()).map_err(|e| e.kind());
            let allowed = [read(&assets.join("base")), read(&assets.join("link"))];
            let denied = [
                read(&outside),
                std::fs::write(assets.join("new"), "x").map_err(|e| e.kind()),
                std::fs::set_permissions(&outside, Permissions::from_mode(0o777))
                    .map_err(|e| e.kind()),
                TcpListener::bind("127.0.0.1:0").map(drop).map_err(|e| e.kind()),
                Command::new("true").status().map(drop).map_err(|e| e.kind()),
                std::thread::spawn(move || read(&outside)).join().unwrap(),
            ];
            (description, allowed, denied)
        });
        let (description, allowed, denied) = sandboxed_thread.join().unwrap();
        assert_eq!(allowed, [Ok(()); 2]);
        assert!(description.contains("no network"), "{description}");
        if description.contains("file access limited to") {
            assert_eq!(denied, [Err(PermissionDenied); 6]);
        } else {
            println!("skipped: this kernel has no Landlock");
            // The system call filter alone denies changing permissions, opening a socket and starting a program.
            assert_eq!(denied[2..5], [Err(PermissionDenied); 3]);
        }
    }

    /// An ordinary file stands in for the GPU's device file. The write to `comm` imitates NVIDIA's driver, which names
    /// its threads that way.
    #[test]
    fn with_a_gpu_its_files_and_libraries_stay_open_and_the_data_directory_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let [assets, key, device] = ["assets", "key", "device"].map(|name| dir.path().join(name));
        std::fs::create_dir(&assets).unwrap();
        [&key, &device].iter().for_each(|file| std::fs::write(file, "x").unwrap());
        let mut gpu = Confinement::new(true);
        gpu.devices.push(device.clone());
        gpu.readable.push(dir.path().to_owned());
        let site = tempfile::tempdir().unwrap();
        let site_key = site.path().join("node.key");
        std::fs::write(&site_key, "x").unwrap();
        gpu.readable.push(site.path().to_owned());
        gpu.secrets.push(site_key.clone());
        let sandboxed_thread = std::thread::spawn(move || {
            let lock = lock_files(Some(&assets), Some(&gpu)).unwrap();
            std::fs::write(&device, "y").unwrap();
            std::fs::read_dir("/usr/lib").unwrap();
            std::fs::write("/proc/thread-self/comm", "named").unwrap();
            let open_files = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
            let mut open_paths = open_files.flat_map(|entry| std::fs::read_link(entry.path()));
            assert!(
                open_paths.any(|path| path.ends_with("task")),
                "the rule for threads must last"
            );
            (lock.is_enforced, [key, site_key].map(|key| std::fs::read(key).map_err(|e| e.kind())))
        });
        match sandboxed_thread.join().unwrap() {
            (true, keys) => assert_eq!(keys, [Err(PermissionDenied), Err(PermissionDenied)]),
            (false, _) => println!("skipped: this kernel has no Landlock"),
        }
    }
}
