//! Selection of the mask kernel by CPU feature detection at run time. The result is cached.

use core::fmt;
use std::sync::OnceLock;

use super::stream::Stream;
use super::{Lane, MaskKey, Sign};

/// An implementation of the AES-256-CTR mask stream. All kernels produce identical output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kernel {
    /// x86-64: four blocks in one instruction (VAES with AVX-512).
    VaesAvx512,
    /// x86-64: two blocks in one instruction (VAES with AVX2).
    VaesAvx2,
    /// x86-64: AES-NI.
    AesNi,
    /// aarch64: the ARMv8 cryptographic extension.
    Armv8Ce,
    /// The AES-CTR of the cryptographic module, AWS-LC. It runs on every machine, and is the only kernel used in FIPS
    /// mode.
    AwsLc,
    /// The constant-time `aes` and `ctr` crates, which run on every machine.
    Portable,
}

impl Kernel {
    /// All kernels, fastest first.
    const ALL: [Self; 6] =
        [Self::VaesAvx512, Self::VaesAvx2, Self::AesNi, Self::Armv8Ce, Self::AwsLc, Self::Portable];

    /// Returns the kernel's name, for `--version`, logs and benchmarks.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::VaesAvx512 => "vaes-avx512",
            Self::VaesAvx2 => "vaes-avx2",
            Self::AesNi => "aes-ni",
            Self::Armv8Ce => "armv8-ce",
            Self::AwsLc => "aws-lc",
            Self::Portable => "portable",
        }
    }

    /// Returns the kernels that this machine supports, fastest first; [`Kernel::Portable`] is the last.
    #[must_use]
    pub fn available() -> Vec<Self> {
        Self::ALL.into_iter().filter(|kernel| kernel.is_available()).collect()
    }

    /// Returns whether the processor and operating system support the kernel. The standard library caches the
    /// detection, so a repeated call costs one memory read.
    pub(super) fn is_available(self) -> bool {
        match self {
            #[cfg(target_arch = "x86_64")]
            Self::VaesAvx512 => {
                Self::VaesAvx2.is_available()
                    && is_x86_feature_detected!("avx512f")
                    && is_x86_feature_detected!("avx512bw")
            }
            #[cfg(target_arch = "x86_64")]
            Self::VaesAvx2 => {
                Self::AesNi.is_available()
                    && is_x86_feature_detected!("vaes")
                    && is_x86_feature_detected!("avx2")
            }
            #[cfg(target_arch = "x86_64")]
            Self::AesNi => is_x86_feature_detected!("aes"),
            #[cfg(target_arch = "aarch64")]
            Self::Armv8Ce => {
                std::arch::is_aarch64_feature_detected!("neon")
                    && std::arch::is_aarch64_feature_detected!("aes")
            }
            Self::AwsLc | Self::Portable => true,
            #[allow(unreachable_patterns, reason = "which kernels exist depends on the target")]
            _ => false,
        }
    }

    /// Self-test at first use. A kernel that disagrees with the portable one on this processor is skipped, because one
    /// wrong lane would silently corrupt a sum.
    fn agrees_with_portable(self) -> bool {
        fn agrees<L: Lane>(kernel: Kernel, sign: Sign) -> bool {
            let key = MaskKey::copied(&[0x5a; 32]);
            // The range starts and ends inside a group of AES blocks, and crosses counter value 2^32, which is at byte
            // 2^36 of the stream.
            let first = (1u128 << 36) / L::BYTES as u128 - 1001;
            let (mut lanes, mut expected) = ([L::default(); 2003], [L::default(); 2003]);
            Stream::new(kernel, &key).apply(sign, first, &mut lanes);
            Stream::new(Kernel::Portable, &key).apply(sign, first, &mut expected);
            lanes == expected
        }
        self == Self::Portable
            || [Sign::Plus, Sign::Minus]
                .into_iter()
                .all(|sign| agrees::<u16>(self, sign) && agrees::<u32>(self, sign))
    }
}

impl fmt::Display for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns the fastest available kernel that passes its self-test, or [`Kernel::AwsLc`] in FIPS mode. The choice is
/// cached.
#[must_use]
pub fn kernel() -> Kernel {
    static IN_USE: OnceLock<Kernel> = OnceLock::new();
    *IN_USE.get_or_init(|| {
        if crate::fips::is_enabled() {
            return Kernel::AwsLc;
        }
        Kernel::available()
            .into_iter()
            .find(|kernel| kernel.agrees_with_portable())
            .unwrap_or(Kernel::Portable)
    })
}
