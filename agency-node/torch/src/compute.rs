//! What this process computes with: one choice for all its trainers, made before the first of them.
//!
//! Knows no networks.

use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use tch::{Cuda, Device, Kind};
use tributary_training::compute::{self, Precision};
use tributary_training::{Compute, TrainerError};

use crate::NAME;
use crate::private::Parameters;

/// What was chosen, in libtorch's terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Chosen {
    /// Threads that compute microbatches side by side; one where another device does the work.
    pub(crate) threads: usize,
    pub(crate) device: Device,
    /// What linear maps compute their products in.
    pub(crate) products: Kind,
    /// Rows computed at a time, if not as many as the job says.
    pub(crate) microbatch: Option<usize>,
    /// Bytes that the states of all threads but the first may take.
    sums: u64,
}

/// A device that is there wherever an NVIDIA driver runs and a process may use it.
const NVIDIA: &str = "/dev/nvidiactl";

static CHOSEN: Mutex<Chosen> = Mutex::new(Chosen {
    threads: 1,
    device: Device::Cpu,
    products: Kind::Float,
    microbatch: None,
    sums: u64::MAX,
});

/// Chooses for every trainer that this process makes from now on; until then it is one thread on the CPU.
/// Returns in words what is really used. Fully connected networks and survival models stay on the CPU:
/// there is nothing in them to wait for.
///
/// # Errors
/// A device that is not there.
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
    // Where there is a driver somebody expects more than a processor.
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

/// Whether there is a driver, and why there is no CUDA device all the same, with what to do.
fn why_no_cuda() -> (bool, &'static str) {
    let driver = Path::new(NVIDIA).exists();
    // `has_cuda` asks for a device, too. This one asks for the library alone.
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

/// Lets every trainer use so many threads while `work` has the process to itself.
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
    /// Threads where each has a state of so many bytes.
    pub(crate) fn threads_with(&self, bytes: usize) -> usize {
        let others = self.sums / (bytes as u64).max(1);
        self.threads.min(usize::try_from(others).unwrap_or(usize::MAX).saturating_add(1))
    }
}

/// No parameters yet, where and as this process computes.
pub(crate) fn parameters() -> Parameters {
    crate::one_thread();
    let Chosen { device, products, .. } = chosen();
    Parameters::blank(Kind::Float).computed(device, products)
}

/// Whether products of bfloat16 are faster than those of f32, and not slower by far.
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
