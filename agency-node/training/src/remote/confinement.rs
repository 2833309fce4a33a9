//! The sandbox restrictions that take effect before a trainer program receives a record. Both trainer programs apply
//! this module's lists of system calls and paths.
//!
//! The lists are compiled into the libtorch trainer. The transformers trainer receives the lists in the first frame
//! that is sent to it. That frame also gives both trainers the modules and libraries that their runtime has reported.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::private_paths::PrivatePaths;

#[cfg(target_os = "linux")]
mod calls {
    /// System calls that fail with "not permitted": those that give access to other programs, to other machines or to
    /// the memory of other processes, and those that would bypass the other restrictions.
    pub(super) const REFUSED: [libc::c_long; 61] = [
        libc::SYS_socket,
        // One socket of a datagram `socketpair` could be used to send to any Unix socket in the file system.
        libc::SYS_socketpair,
        libc::SYS_connect,
        libc::SYS_bind,
        libc::SYS_listen,
        libc::SYS_accept,
        libc::SYS_accept4,
        libc::SYS_execve,
        libc::SYS_execveat,
        libc::SYS_shmget,
        libc::SYS_shmat,
        libc::SYS_msgget,
        libc::SYS_msgsnd,
        libc::SYS_semget,
        libc::SYS_mq_open,
        libc::SYS_ptrace,
        libc::SYS_process_vm_readv,
        libc::SYS_process_vm_writev,
        libc::SYS_pidfd_getfd,
        libc::SYS_io_uring_setup,
        libc::SYS_io_uring_enter,
        libc::SYS_io_uring_register,
        libc::SYS_bpf,
        libc::SYS_perf_event_open,
        libc::SYS_userfaultfd,
        libc::SYS_keyctl,
        libc::SYS_add_key,
        libc::SYS_request_key,
        libc::SYS_mount,
        libc::SYS_umount2,
        libc::SYS_pivot_root,
        libc::SYS_chroot,
        libc::SYS_setns,
        libc::SYS_unshare,
        libc::SYS_open_by_handle_at,
        libc::SYS_init_module,
        libc::SYS_finit_module,
        libc::SYS_delete_module,
        libc::SYS_kexec_load,
        libc::SYS_reboot,
        libc::SYS_kill,
        libc::SYS_tkill,
        libc::SYS_pidfd_send_signal,
        libc::SYS_rt_sigqueueinfo,
        libc::SYS_rt_tgsigqueueinfo,
        // Landlock does not restrict changes to a file's owner, mode or attributes, nor truncation on older kernels.
        libc::SYS_truncate,
        libc::SYS_fchmod,
        libc::SYS_fchmodat,
        libc::SYS_fchown,
        libc::SYS_fchownat,
        libc::SYS_setxattr,
        libc::SYS_lsetxattr,
        libc::SYS_fsetxattr,
        libc::SYS_removexattr,
        libc::SYS_lremovexattr,
        libc::SYS_fremovexattr,
        libc::SYS_utimensat,
        // `fchmodat2`, `setxattrat`, `removexattrat` and `file_setattr`, which have these numbers on every architecture.
        452,
        463,
        466,
        469,
    ];

    /// Legacy variants of the refused calls, on architectures that have them.
    #[cfg(target_arch = "x86_64")]
    pub(super) const REFUSED_LEGACY: [libc::c_long; 6] = [
        libc::SYS_chmod,
        libc::SYS_chown,
        libc::SYS_lchown,
        libc::SYS_utime,
        libc::SYS_utimes,
        libc::SYS_futimesat,
    ];
    #[cfg(not(target_arch = "x86_64"))]
    pub(super) const REFUSED_LEGACY: [libc::c_long; 0] = [];

    /// System calls whose first argument is a process ID. They are allowed only on the calling process.
    pub(super) const SELF_ONLY: [libc::c_long; 2] = [libc::SYS_tgkill, libc::SYS_prlimit64];
}

/// Other platforms have no system call filter, and a trainer program reports that it is not confined.
#[cfg(not(target_os = "linux"))]
mod calls {
    pub(super) const REFUSED: [i64; 0] = [];
    pub(super) const REFUSED_LEGACY: [i64; 0] = [];
    pub(super) const SELF_ONLY: [i64; 0] = [];
}

/// Shared libraries, which are loaded when they are first needed, and the system information that they read.
const LIBRARIES: [&str; 13] = [
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/usr/local/lib",
    "/etc/ld.so.cache",
    "/dev/urandom",
    "/proc/self",
    "/proc/cpuinfo",
    "/proc/meminfo",
    "/sys/devices/system/cpu",
    "/sys/devices/system/node",
    "/sys/fs/cgroup",
];

/// Additional paths that the drivers and libraries of NVIDIA and AMD read.
const GPU_READABLE: [&str; 14] = [
    "/opt/amdgpu",
    "/opt/rocm",
    "/usr/share/libdrm",
    "/sys/class/drm",
    "/sys/class/kfd",
    "/usr/local/cuda",
    "/usr/local/nvidia",
    "/proc/driver",
    "/proc/devices",
    "/proc/modules",
    "/proc/sys/vm",
    "/sys/bus/pci",
    "/sys/devices",
    "/sys/module",
];

/// The device files of GPUs, as a folder within `/dev` and the start of a name: NVIDIA's, that of WSL 2, and AMD's two.
const GPU_DEVICES: [(&str, &str); 4] =
    [("", "nvidia"), ("", "dxg"), ("", "kfd"), ("dri", "renderD")];

/// The restrictions of a trainer program.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confinement {
    /// Numbers of the system calls that are refused.
    pub refused_calls: Vec<i64>,
    /// Numbers of the system calls that are allowed only if their process ID argument is the calling process.
    pub own_calls: Vec<i64>,
    /// System files and folders that a program may read so that it can still load libraries inside the sandbox.
    pub readable: Vec<PathBuf>,
    /// The paths that were left out of `readable` because they are private. Errors name them.
    #[serde(default)]
    pub withheld: Vec<PathBuf>,
    /// Files on which the program may also use `write` and `ioctl`, such as the GPU's device files.
    pub devices: Vec<PathBuf>,
    /// Whether a simulation starts the program. No node's keys then lie beside the folder of base models.
    #[serde(default)]
    pub is_simulation: bool,
    /// The node's data directory and keys. A program that adds paths of its own must not expose them.
    #[serde(default)]
    pub secrets: Vec<PathBuf>,
    /// The node's datasets, which such paths must not expose either.
    #[serde(default)]
    pub records: Vec<PathBuf>,
}

impl Confinement {
    /// Returns the restrictions on this machine, for a program that computes on a GPU or on the CPU.
    pub fn new(uses_gpu: bool) -> Self {
        let mut readable: Vec<PathBuf> = LIBRARIES.map(PathBuf::from).into();
        let mut devices = vec![PathBuf::from("/dev/null")];
        if uses_gpu {
            readable.extend(GPU_READABLE.map(PathBuf::from));
            devices.extend(gpu_device_files(Path::new("/dev")));
            // NVIDIA's driver names its threads by writing to their `comm` files.
            devices.push("/proc/self/task".into());
        }
        let refused_calls = [&calls::REFUSED[..], &calls::REFUSED_LEGACY[..]].concat();
        Self {
            refused_calls,
            own_calls: calls::SELF_ONLY.into(),
            readable,
            withheld: Vec::new(),
            devices,
            is_simulation: false,
            secrets: Vec::new(),
            records: Vec::new(),
        }
    }

    /// Makes `paths` readable too, and then withholds every path that would expose a private one. Code that lies
    /// beside records stays readable.
    #[must_use]
    pub fn opening(self, paths: impl IntoIterator<Item = PathBuf>, private: &PrivatePaths) -> Self {
        let paths = self.readable.into_iter().chain(paths);
        let (withheld, mut readable): (Vec<_>, Vec<_>) =
            paths.partition(|path| private.is_exposed_by(path));
        readable.extend(withheld.iter().flat_map(|path| private.code_beside_records(path)));
        Self { readable, withheld, ..self }
    }
}

fn gpu_device_files(dev: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for (folder, start) in GPU_DEVICES {
        let files = std::fs::read_dir(dev.join(folder)).into_iter().flatten().flatten();
        let files =
            files.filter(|file| file.file_name().as_encoded_bytes().starts_with(start.as_bytes()));
        found.extend(files.map(|file| file.path()));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_device_files_for_computing_are_opened() {
        let dev = tempfile::tempdir().unwrap();
        std::fs::create_dir(dev.path().join("dri")).unwrap();
        let files = ["nvidia3", "dxg", "kfd", "dri/renderD128", "dri/card0", "sda"]
            .map(|name| dev.path().join(name));
        files.iter().for_each(|file| std::fs::write(file, "").unwrap());
        assert_eq!(gpu_device_files(dev.path()), &files[..4]);
    }
}
