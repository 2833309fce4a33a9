//! Flushes subnormal numbers to zero while a network is computed.
//!
//! Some processors take many times as long for them, so a network could show a record through a round's duration. The
//! setting belongs to a thread. libtorch computes on the calling thread, including the backward pass.

#![allow(
    unsafe_code,
    reason = "neither Rust nor tch has a function that sets the floating-point mode"
)]

/// Flushes subnormal numbers on this thread until it is dropped.
pub(crate) struct Flushing {
    previous_mode: u64,
}

impl Flushing {
    pub(crate) fn start() -> Self {
        let previous_mode = mode();
        set_mode(previous_mode | FLUSH_BITS);
        Self { previous_mode }
    }
}

impl Drop for Flushing {
    fn drop(&mut self) {
        set_mode(self.previous_mode);
    }
}

/// The bits FTZ and DAZ of x86's register MXCSR, or FZ of ARM's FPCR. They cover both results and operands.
const FLUSH_BITS: u64 = if cfg!(target_arch = "x86_64") { 0x8040 } else { 1 << 24 };

fn mode() -> u64 {
    let mut mode = 0_u64;
    // SAFETY: the instruction only copies the control register into `mode`.
    unsafe {
        #[cfg(target_arch = "x86_64")]
        std::arch::asm!("stmxcsr [{}]", in(reg) &raw mut mode, options(nostack));
        #[cfg(target_arch = "aarch64")]
        std::arch::asm!("mrs {}, fpcr", inout(reg) mode, options(nostack));
    }
    mode
}

fn set_mode(mode: u64) {
    // SAFETY: `mode` is the register's earlier value, apart from `FLUSH_BITS`, so it enables no trap. The compiler assumes
    // the default mode, and may keep a subnormal number where it evaluates an expression itself. No memory access in this
    // crate relies on such a result.
    unsafe {
        #[cfg(target_arch = "x86_64")]
        std::arch::asm!("ldmxcsr [{}]", in(reg) &raw const mode, options(nostack));
        #[cfg(target_arch = "aarch64")]
        std::arch::asm!("msr fpcr, {}", in(reg) mode, options(nostack));
    }
}
