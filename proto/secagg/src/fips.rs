//! FIPS mode, in which the cryptographic module generates the seeds, nonces and masks. The message format is the same
//! as without FIPS mode, so FIPS nodes interoperate with all other nodes.

use rand_core::{RngCore, impls};

/// Whether the cryptographic library (AWS-LC) is a FIPS 140 module that has passed its self-tests.
pub(crate) fn is_enabled() -> bool {
    aws_lc_rs::try_fips_mode().is_ok()
}

/// Aborts the process, as the FIPS module does when a self-test fails. Use this if a library call fails although its
/// arguments are valid, and the calling function has no way to return an error. Continuing would send an unmasked
/// vector.
pub(crate) fn halt() -> ! {
    std::process::abort()
}

/// The library's generator (CTR_DRBG, NIST SP 800-90A).
pub(crate) struct ModuleRng;

impl RngCore for ModuleRng {
    fn next_u32(&mut self) -> u32 {
        impls::next_u32_via_fill(self)
    }

    fn next_u64(&mut self) -> u64 {
        impls::next_u64_via_fill(self)
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        aws_lc_rs::rand::fill(bytes).unwrap_or_else(|_| halt());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fips_rng_returns_distinct_values() {
        assert_ne!(ModuleRng.next_u64(), ModuleRng.next_u64());
    }
}
