//! The failure probabilities that every job is assumed to have. Both a job's guarantee and an account reserve delta for
//! them.

/// Probability, per job, that the masking graph or its quorums fail against the tolerated number of corrupt nodes (the
/// complete graph never fails; the sparse one is sized to fail with less than this probability). Such an event does not
/// depend on the data and its probability is deducted from delta once.
pub const MASKING_FAILURE: f64 = 1.0 / (1_u64 << 40) as f64;

/// Distinguishing advantage assumed against AES-256, SHA-2, HKDF, X25519, ML-KEM-768 and Ed25519 together, per job.
/// Like every distance between distributions, it is multiplied by `1 + e^epsilon` and then deducted from delta.
pub const CRYPTO_ADVANTAGE: f64 = MASKING_FAILURE / (1_u64 << 24) as f64;
