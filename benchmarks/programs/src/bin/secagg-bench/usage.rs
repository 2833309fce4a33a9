//! Peak memory and processor time of this process.

use std::ops::{AddAssign, Sub};

use nix::sys::resource::{UsageWho, getrusage};
use serde::{Deserialize, Serialize};

/// Processor time, in seconds.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct CpuTime {
    /// Time in user mode.
    pub user: f64,
    /// Time in kernel mode.
    pub system: f64,
}

impl CpuTime {
    /// Returns this process's processor time so far, or zero if it is unavailable.
    pub fn current() -> Self {
        let seconds =
            |time: nix::sys::time::TimeVal| time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
        getrusage(UsageWho::RUSAGE_SELF).map_or(Self::default(), |usage| Self {
            user: seconds(usage.user_time()),
            system: seconds(usage.system_time()),
        })
    }

    /// Divides the time by `parts`.
    pub fn divided_by(self, parts: usize) -> Self {
        let parts = parts.max(1) as f64;
        Self { user: self.user / parts, system: self.system / parts }
    }
}

impl Sub for CpuTime {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { user: self.user - other.user, system: self.system - other.system }
    }
}

impl AddAssign for CpuTime {
    fn add_assign(&mut self, other: Self) {
        self.user += other.user;
        self.system += other.system;
    }
}

/// Returns this process's peak resident memory in bytes (`VmHWM`), or `None` on systems other than Linux.
pub fn peak_rss_bytes() -> Option<u64> {
    tributary_tests::memory("self", "VmHWM:")
}
