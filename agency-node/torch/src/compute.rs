//! Process-wide compute settings, which are configured once, before the first trainer is built.

use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use tch::{Cuda, Device, Kind};
use tributary_training::compute::{self, Precision};
use tributary_training::{Compute, TrainerError};

use crate::NAME;
use crate::private::Parameters;

/// The compute settings in libtorch's types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Chosen {
    /// Number of threads that compute microbatches in parallel; 1 on a GPU.
    pub(crate) threads: usize,
    pub(crate) device: Device,
    /// The data type of matrix products in linear layers.
    pub(crate) products: Kind,
    /// Overrides the job's microbatch size.
    pub(crate) microbatch: Option<usize>,
    /// Bytes that the states of all threads but the first may take.
    sums: u64,
}

/// A device file that exists whenever an NVIDIA driver is available to this process.
const NVIDIA: &str = "/dev/nvidiactl";

static CHOSEN: Mutex<Chosen> = Mutex::new(Chosen {
    threads: 1,
    device: Device::Cpu,
    products: Kind::Float,
    microbatch: None,
    sums: u64::MAX,
});

/// Configures all trainers that this process builds from now on, and returns a description of the effective settings.
/// The default is one CPU thread. Fully connected networks and survival models are small, so they stay on the CPU.
///
/// # Errors
/// The requested device is unavailable.
pub fn configure(compute: &Compute) -> Result<String, TrainerError> {
    let device = match compute.device {
        compute::Device::Cpu => Device::Cpu,
        compute::Device::Auto => Device::cuda_if_available(),
        compute::Device::Cuda if Cuda::is_available() => Device::Cuda(0),
        compute::Device::Cuda => {
            let message = format!("device \"cuda\": {}, or choose \"auto\"", why_no_cuda().1);
            return Err(TrainerError::Backend { trainer: NAME, message });
        }
    };
    let mixed = compute.precision != Precision::Full;
    let products = if mixed && has_bfloat16(device) { Kind::BFloat16 } else { Kind::Float };
    let threads = if device.is_cuda() { 1 } else { compute.threads.get() };
    let microbatch = compute.microbatch.map(usize::from);
    *CHOSEN.lock().unwrap_or_else(PoisonError::into_inner) =
        Chosen { threads, device, products, microbatch, sums: compute.sums };
    let place = match device {
        Device::Cuda(number) => format!("CUDA device {number}"),
        _ => format!("the CPU, {threads} thread{}", if threads == 1 { "" } else { "s" }),
    };
    // With a driver installed, the user expects a GPU, so explain the fallback.
    let place = match (compute.device, device, why_no_cuda()) {
        (compute::Device::Auto, Device::Cpu, (true, why)) => format!("{place} ({why})"),
        _ => place,
    };
    Ok(match (mixed, products) {
        (false, _) => place,
        (true, Kind::BFloat16) => format!("{place}, products in bfloat16"),
        (true, _) => format!("{place}, in full precision (this processor has no bfloat16)"),
    })
}

/// Returns whether a driver is present, and why CUDA is unavailable, with the remedy.
fn why_no_cuda() -> (bool, &'static str) {
    let driver = Path::new(NVIDIA).exists();
    // `has_cudart` checks only for the library, whereas `has_cuda` also requires a device.
    (driver, no_cuda(driver, tch::utils::has_cudart()))
}

fn no_cuda(driver: bool, library: bool) -> &'static str {
    match (driver, library) {
        (false, _) => {
            "no NVIDIA driver was found: check that it runs, and show its devices to the \
             service (PrivateDevices=no)"
        }
        (true, false) => {
            "libtorch_cuda.so was not loaded: set LIBTORCH to a libtorch that was built for CUDA, \
             with the libraries that it needs"
        }
        (true, true) => {
            "libtorch sees no CUDA device: check that the driver is new enough for it, and CUDA_VISIBLE_DEVICES"
        }
    }
}

/// Runs `work` with every trainer using `threads` threads. Use it when `work` has the process to itself.
pub fn with_threads<T>(threads: NonZeroUsize, work: impl FnOnce() -> T) -> T {
    let set = |threads: usize| {
        let mut chosen = CHOSEN.lock().unwrap_or_else(PoisonError::into_inner);
        let threads = if chosen.device.is_cuda() { 1 } else { threads };
        std::mem::replace(&mut chosen.threads, threads)
    };
    let before = set(threads.get());
    let result = work();
    set(before);
    result
}

pub(crate) fn chosen() -> Chosen {
    *CHOSEN.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Chosen {
    /// Returns the number of threads that fit the memory limit if each needs `bytes`.
    pub(crate) fn threads_with(&self, bytes: usize) -> usize {
        let others = self.sums / (bytes as u64).max(1);
        self.threads.min(usize::try_from(others).unwrap_or(usize::MAX).saturating_add(1))
    }
}

/// Returns an empty parameter store with the configured device and precision.
pub(crate) fn parameters() -> Parameters {
    crate::one_thread();
    let Chosen { device, products, .. } = chosen();
    Parameters::blank(Kind::Float).computed(device, products)
}

/// Whether the device supports bfloat16 natively. Emulated products are far slower than f32.
fn has_bfloat16(device: Device) -> bool {
    #[cfg(target_arch = "x86_64")]
    let processor = std::arch::is_x86_feature_detected!("avx512bf16");
    #[cfg(not(target_arch = "x86_64"))]
    let processor = false;
    device.is_cuda() || processor
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_expects_a_device_is_told_what_is_missing() {
        assert!(no_cuda(false, false).contains("PrivateDevices"));
        assert!(no_cuda(true, false).contains("LIBTORCH"));
        assert!(no_cuda(true, true).contains("CUDA_VISIBLE_DEVICES"));
        if Cuda::is_available() {
            return println!("skipped: there is a CUDA device");
        }
        let cuda = Compute { device: compute::Device::Cuda, ..Compute::default() };
        let refused = configure(&cuda).unwrap_err().to_string();
        assert!(refused.contains(why_no_cuda().1) && refused.contains("auto"), "{refused}");
    }

    #[test]
    fn fewer_threads_train_where_their_sums_would_not_fit() {
        let chosen = Chosen { threads: 8, sums: 1 << 30, ..chosen() };
        assert_eq!(
            [0, 1 << 10, 1 << 28, 1 << 29, 1 << 30, 1 << 31].map(|b| chosen.threads_with(b)),
            [8, 8, 5, 3, 2, 1]
        );
    }
}
