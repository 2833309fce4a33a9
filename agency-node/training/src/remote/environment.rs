//! The environment variables of a trainer program. A node passes on only those that locate libraries and devices,
//! whereas a simulation passes on all. This module is independent of the trainer protocol.

use std::env::var_os;
use std::ffi::OsString;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use super::find::Libtorch;
use crate::compute::{Compute, Device, Precision};

/// The variables that a node's trainer inherits. Any other might hold a password or a key.
const NODE_VARIABLES: &[&str] = &[
    "HOME",
    "LANG",
    "TMPDIR",
    "TZ",
    // Containers and a cluster's modules locate drivers and libraries with these.
    "EBPYTHONPREFIXES",
    "LD_LIBRARY_PATH",
    "PYTHONHOME",
    "PYTHONNOUSERSITE",
    "PYTHONPATH",
    "ROCM_PATH",
    // Schedulers allot GPUs with these.
    "CUDA_DEVICE_ORDER",
    "CUDA_VISIBLE_DEVICES",
    "GPU_DEVICE_ORDINAL",
    "HIP_VISIBLE_DEVICES",
    "NVIDIA_VISIBLE_DEVICES",
    "ROCR_VISIBLE_DEVICES",
    // These choose PyTorch's kernels and configure its allocator.
    "ATEN_CPU_CAPABILITY",
    "HSA_OVERRIDE_GFX_VERSION",
    "PYTORCH_ALLOC_CONF",
    "PYTORCH_CUDA_ALLOC_CONF",
    "PYTORCH_HIP_ALLOC_CONF",
];

static INHERITS_ALL: AtomicBool = AtomicBool::new(false);

/// Gives all later trainer programs this process's whole environment. A node must not call this.
pub fn inherit_environment() {
    INHERITS_ALL.store(true, Ordering::Relaxed);
}

pub(super) fn is_inherited() -> bool {
    INHERITS_ALL.load(Ordering::Relaxed)
}

/// Builds the command that starts the trainer program at `path`.
pub(super) fn command(path: &Path, compute: &Compute, libtorch: Option<&Libtorch>) -> Command {
    let mut command = Command::new(path);
    if !is_inherited() {
        command.env_clear();
        command.envs(NODE_VARIABLES.iter().filter_map(|name| Some((name, var_os(name)?))));
    }
    command.env("OMP_NUM_THREADS", "1").env("MKL_NUM_THREADS", "1");
    // By default, glibc returns a microbatch's memory to the system, and takes a page fault for each page of the next one.
    command.env("MALLOC_MMAP_THRESHOLD_", "33554432").env("MALLOC_TRIM_THRESHOLD_", "134217728");
    if compute.precision == Precision::Full {
        // Otherwise NVIDIA's libraries may use TF32, with a 10-bit mantissa, for f32 products.
        command.env("NVIDIA_TF32_OVERRIDE", "0");
    }
    if let Some(libtorch) = libtorch {
        command.env("LD_LIBRARY_PATH", prepend(&libtorch.folder, var_os("LD_LIBRARY_PATH")));
        // The program references no symbol of the library for GPUs, so that library must be preloaded.
        if let Some(library) = libtorch.gpu_library().filter(|_| compute.device != Device::Cpu) {
            command.env(
                "LD_PRELOAD",
                prepend(&library, var_os("LD_PRELOAD").filter(|_| is_inherited())),
            );
        }
    }
    command
}

/// Puts `first` in front of a list of paths.
fn prepend(first: &Path, others: Option<OsString>) -> OsString {
    let mut list = first.as_os_str().to_owned();
    // An empty entry would mean the working directory.
    if let Some(others) = others.filter(|others| !others.is_empty()) {
        list.push(":");
        list.push(others);
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nodes_trainer_inherits_only_the_listed_variables() {
        let output =
            command(Path::new("/usr/bin/env"), &Compute::default(), None).output().unwrap();
        let environment = String::from_utf8(output.stdout).unwrap();
        let has = |start: &str| environment.lines().any(|line| line.starts_with(start));
        assert!(var_os("PATH").is_some() && !has("PATH="), "{environment}");
        assert_eq!(has("HOME="), var_os("HOME").is_some());
    }
}
