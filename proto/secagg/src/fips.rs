//! What differs where the cryptographic library is a module in FIPS mode: seeds, nonces and masks are then the module's.
//! Messages have the same form, so such nodes work with all others. It knows no message and no phase.

use rand_core::{RngCore, impls};

/// Whether the library is a FIPS 140 module that has passed its self-tests.
pub(crate) fn is_on() -> bool {
    aws_lc_rs::try_fips_mode().is_ok()
}

/// Ends the process, as the module does when a test of its own fails. For calls that cannot fail with our arguments and
/// have no way to say so: to go on would send a vector without its mask.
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
    fn the_modules_generator_does_not_repeat_itself() {
        assert_ne!(ModuleRng.next_u64(), ModuleRng.next_u64());
    }
}
