//! The packages that libtorch is made from, each pinned by version and SHA-256.
//!
//! The wheel of PyTorch is pinned to one Python version, so that the file and its digest do not
//! depend on the Python that happens to be installed; no Python is needed at run time.

use crate::packages::{Kind, Package};

/// The PyTorch 2.13.0 wheel, from which the headers and the CPU libraries are extracted.
pub const TORCH: Package = Package {
    name: "torch",
    version: "2.13.0",
    sha256: "60fcdcb2f3876e21146cb4524ef06397d727ca9ad5f020818547e25075fe3cb7",
    bytes: 526_574_961,
    kind: Kind::Wheel { platform: "manylinux_2_28_x86_64" },
};

/// CUPTI, the CUDA profiling library, which PyTorch's CPU library links even where there is no GPU.
pub(super) const CUDA_CUPTI: Package = Package {
    name: "nvidia-cuda-cupti",
    version: "13.0.85",
    sha256: "4eb01c08e859bf924d222250d2e8f8b8ff6d3db4721288cf35d14252a4d933c8",
    bytes: 10_715_597,
    kind: Kind::Wheel { platform: "manylinux_2_25_x86_64" },
};

/// The CUDA runtime, which PyTorch's CPU library links even where there is no GPU.
pub(super) const CUDA_RUNTIME: Package = Package {
    name: "nvidia-cuda-runtime",
    version: "13.0.96",
    sha256: "7f82250d7782aa23b6cfe765ecc7db554bd3c2870c43f3d1821f1d18aebf0548",
    bytes: 2_243_632,
    kind: Kind::Wheel { platform: "manylinux2014_x86_64" },
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_digest_is_a_distinct_sha256() {
        let all = [TORCH, CUDA_CUPTI, CUDA_RUNTIME];
        for package in &all {
            assert_eq!(package.sha256.len(), 64, "{}", package.name);
            assert!(package.sha256.bytes().all(|b| b.is_ascii_hexdigit()), "{}", package.name);
        }
        let distinct: std::collections::BTreeSet<_> = all.iter().map(|p| p.sha256).collect();
        assert_eq!(distinct.len(), all.len());
    }
}
