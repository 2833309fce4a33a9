//! Process-wide compute settings, which are configured once, before the first trainer is built.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use tch::{Cuda, Device, Kind};
use tributary_training::compute::{self, Precision};
use tributary_training::remote::Runtime;
use tributary_training::{Compute, TrainerError};

use crate::NAME;
use crate::private::Parameters;

/// The compute settings in libtorch's types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ComputeSettings {
    /// Number of threads that compute microbatches in parallel; 1 on a GPU.
    pub(crate) threads: usize,
    pub(crate) device: Device,
    /// The data type of matrix products in linear layers.
    pub(crate) matmul_kind: Kind,
    /// Overrides the job's microbatch size.
    pub(crate) microbatch: Option<usize>,
    /// Memory limit in bytes for the gradient accumulators of all threads except the first.
    max_sum_bytes: u64,
}

static SETTINGS: Mutex<ComputeSettings> = Mutex::new(ComputeSettings {
    threads: 1,
    device: Device::Cpu,
    matmul_kind: Kind::Float,
    microbatch: None,
    max_sum_bytes: u64::MAX,
});

/// Configures all trainers that this process builds from now on, and returns a description of the effective settings.
/// Until this is called, trainers use one CPU thread. Fully connected networks and survival models are small, so they
/// stay on the CPU.
///
/// # Errors
/// The requested device is unavailable.
pub fn configure(compute: &Compute) -> Result<String, TrainerError> {
    let device = match compute.device {
        compute::Device::Cpu => Device::Cpu,
        compute::Device::Auto => Device::cuda_if_available(),
        compute::Device::Cuda if Cuda::is_available() => Device::Cuda(0),
        compute::Device::Cuda => {
            let message = format!("device \"cuda\": {}, or choose \"auto\"", no_gpu_reason());
            return Err(TrainerError::Backend { trainer: NAME, message });
        }
    };
    if device.is_cuda() && loaded_libraries().iter().any(|file| file.ends_with("libtorch_hip.so")) {
        // This turns off AMD's MIOpen, which needs a writable cache. libtorch then uses its own convolutions.
        Cuda::set_user_enabled_cudnn(false);
    }
    let wants_mixed_precision = compute.precision != Precision::Full;
    let matmul_kind =
        if wants_mixed_precision && has_bfloat16(device) { Kind::BFloat16 } else { Kind::Float };
    let threads = if device.is_cuda() { 1 } else { compute.threads.get() };
    let microbatch = compute.microbatch.map(usize::from);
    *SETTINGS.lock().unwrap_or_else(PoisonError::into_inner) =
        ComputeSettings { threads, device, matmul_kind, microbatch, max_sum_bytes: compute.sums };
    let description = match device {
        Device::Cuda(number) => format!("CUDA device {number}"),
        _ => format!("the CPU, {threads} thread{}", if threads == 1 { "" } else { "s" }),
    };
    Ok(match (wants_mixed_precision, matmul_kind) {
        (false, _) => description,
        (true, Kind::BFloat16) => format!("{description}, matrix products in bfloat16"),
        (true, _) => format!("{description}, in full precision (this processor has no bfloat16)"),
    })
}

/// Reports the loaded libtorch and its GPUs. This opens the GPU's driver.
pub fn runtime() -> Runtime {
    let version = crate::version::describe();
    if let Err(refusal) = crate::version::check() {
        return Runtime { version, refusal: Some(refusal), ..Runtime::default() };
    }
    let gpus = usize::try_from(Cuda::device_count()).unwrap_or(0);
    let problem = (gpus == 0).then(|| no_gpu_reason().to_owned());
    Runtime { version, gpus, problem, libraries: loaded_libraries(), ..Runtime::default() }
}

fn loaded_libraries() -> BTreeSet<PathBuf> {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let files = maps.lines().filter_map(|line| line.get(line.find('/')?..));
    files.filter(|file| file.ends_with(".so") || file.contains(".so.")).map(Into::into).collect()
}

fn no_gpu_reason() -> &'static str {
    // `has_cudart` checks only for the library, also in a build for AMD, whereas `has_cuda` also requires a device.
    if tch::utils::has_cudart() {
        "libtorch finds no GPU: check the driver, CUDA_VISIBLE_DEVICES and a service's PrivateDevices"
    } else {
        Runtime::NO_GPU_SUPPORT
    }
}

/// Runs `work` with every trainer using `threads` threads. The setting is process-wide, so no other training may run
/// concurrently.
pub fn with_threads<T>(threads: NonZeroUsize, work: impl FnOnce() -> T) -> T {
    let replace_threads = |threads: usize| {
        let mut current = SETTINGS.lock().unwrap_or_else(PoisonError::into_inner);
        let threads = if current.device.is_cuda() { 1 } else { threads };
        std::mem::replace(&mut current.threads, threads)
    };
    let before = replace_threads(threads.get());
    let result = work();
    replace_threads(before);
    result
}

pub(crate) fn settings() -> ComputeSettings {
    *SETTINGS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ComputeSettings {
    /// Returns the number of threads that fit the memory limit if each needs `bytes`. The first thread does not count
    /// against the limit.
    pub(crate) fn threads_within_memory(&self, bytes: usize) -> usize {
        let extra_threads = self.max_sum_bytes / (bytes as u64).max(1);
        self.threads.min(usize::try_from(extra_threads).unwrap_or(usize::MAX).saturating_add(1))
    }
}

/// Returns an empty parameter store with the configured device and precision.
pub(crate) fn empty_parameters() -> Parameters {
    crate::use_single_thread();
    let ComputeSettings { device, matmul_kind, .. } = settings();
    Parameters::blank(Kind::Float).with_device(device, matmul_kind)
}

/// Whether the device supports bfloat16 natively. Emulated products are far slower than f32.
fn has_bfloat16(device: Device) -> bool {
    #[cfg(target_arch = "x86_64")]
    let cpu_has_bfloat16 = std::arch::is_x86_feature_detected!("avx512bf16");
    #[cfg(not(target_arch = "x86_64"))]
    let cpu_has_bfloat16 = false;
    device.is_cuda() || cpu_has_bfloat16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unavailable_cuda_error_names_the_missing_component() {
        if Cuda::is_available() {
            return println!("skipped: there is a CUDA device");
        }
        let cuda = Compute { device: compute::Device::Cuda, ..Compute::default() };
        let error = configure(&cuda).unwrap_err().to_string();
        assert!(error.contains(no_gpu_reason()) && error.contains("auto"), "{error}");
    }

    #[test]
    fn memory_limit_reduces_the_thread_count() {
        let current = ComputeSettings { threads: 8, max_sum_bytes: 1 << 30, ..settings() };
        assert_eq!(
            [0, 1 << 10, 1 << 28, 1 << 29, 1 << 30, 1 << 31]
                .map(|b| current.threads_within_memory(b)),
            [8, 8, 5, 3, 2, 1]
        );
    }
}
