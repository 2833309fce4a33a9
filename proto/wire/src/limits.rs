//! Bounds on everything a peer may send.
//!
//! The parsers of this crate enforce them on receipt; senders must stay within them, since a frame
//! past a bound is refused at the other end.

/// Maximum size of a gRPC message that either side decodes, in bytes. Larger payloads are sent in chunks.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// Maximum length of a display text, in characters.
pub const MAX_TEXT_CHARS: usize = 256;
/// Maximum length of an agency or dataset name, in characters.
pub const MAX_NAME_CHARS: usize = 63;
/// Maximum number of datasets that a node may offer.
pub const MAX_DATASETS: usize = 64;
/// Maximum number of jobs that a node may list as waiting for an action by its agency, such as an approval.
pub const MAX_WAITING_JOBS: usize = 128;
/// Maximum number of concurrent training jobs at a node.
pub const MAX_TRAINING_JOBS: u32 = 16;
/// Maximum size of a dataset card, in bytes of canonical JSON.
pub const MAX_CARD_BYTES: usize = 128 * 1024;
/// Maximum number of codebooks in an invitation or an enrolment reply.
pub const MAX_CODEBOOKS: usize = 32;
/// Maximum total size of the codebooks in an enrolment reply, which leaves room for its certificates.
pub const MAX_CODEBOOKS_BYTES: usize = MAX_MESSAGE_BYTES - 4 * MAX_PEM_BYTES;
/// Maximum size of the policy limits that an agency publishes for all of its datasets combined, in bytes of JSON.
pub const MAX_LIMITS_BYTES: usize = 128 * 1024;
/// Maximum number of datasets that a node may list as withdrawn.
pub const MAX_WITHDRAWALS: usize = 1024;
/// Maximum size of an agency's source statement (its signed part of a model's provenance), in bytes of canonical JSON.
pub const MAX_SOURCE_BYTES: usize = 4 * 1024;
/// Maximum number of contact records for the requester of a job or study. Each source, such as an identity provider,
/// supplies one.
pub const MAX_PERSON_DETAILS: usize = 4;
/// Maximum size of a study (a data access request) in bytes, both as canonical JSON and as a TOML file.
pub const MAX_STUDY_BYTES: usize = 64 * 1024;

/// Maximum number of project members, where each listed user or group counts as one.
pub const MAX_PROJECT_MEMBERS: usize = 1000;
/// Maximum length of a sign-in link for the portal, in characters.
pub const MAX_LINK_CHARS: usize = 1024;
/// Maximum size of a job manifest, in bytes of canonical JSON.
pub const MAX_MANIFEST_BYTES: usize = 3 * 1024 * 1024;
/// Maximum size in bytes of a job offer to a node: the job's manifest, plus the manifest and round certificate of the
/// earlier job, if it continues one. The limit leaves room for the enclosing protobuf message.
pub const MAX_OFFER_BYTES: usize = MAX_MESSAGE_BYTES - 64 * 1024;
/// Maximum size of a secure-aggregation frame, in bytes. It leaves room for the enclosing protobuf message.
pub const MAX_SECAGG_BYTES: usize = MAX_MESSAGE_BYTES - 64 * 1024;
/// Maximum size of one chunk of a job's training state, in bytes.
pub const MAX_STATE_CHUNK_BYTES: usize = 1024 * 1024;
/// Maximum number of chunks of a job's training state, which limits the state to 8 GiB.
pub const MAX_STATE_CHUNKS: u32 = 8192;
/// Maximum size of a round certificate, in bytes. It is enough for a signature and a node index from each member of the
/// largest roster.
pub const MAX_CERTIFICATE_BYTES: usize = 256 * 1024;
/// Maximum length of an enrolment token, in characters.
pub const MAX_TOKEN_CHARS: usize = 1024;
/// Maximum size of a PKCS#10 request, in bytes.
pub const MAX_CSR_BYTES: usize = 16 * 1024;
/// Maximum size of a PEM text (certificate chain or CAs), in bytes.
pub const MAX_PEM_BYTES: usize = 64 * 1024;
/// Maximum number of CAs that a node or user may list as trusted when renewing a certificate.
pub const MAX_AUTHORITIES: usize = 8;
/// Maximum size of a job file, in bytes.
pub const MAX_JOB_BYTES: usize = 1024 * 1024;
/// Maximum length of a job identifier, in characters.
pub const MAX_JOB_NAME_CHARS: usize = 160;
/// Maximum number of notes (remarks for the user) in the aggregator's reply to a request, such as a job submission.
pub const MAX_NOTES: usize = 8;
/// Maximum validity of an enrolment token, in hours (one year).
pub const MAX_TOKEN_HOURS: u32 = 366 * 24;
/// Maximum length of a downloaded file's path, in characters.
pub const MAX_PATH_CHARS: usize = 128;
/// Maximum size of one chunk of a downloaded file, in bytes.
pub const MAX_FILE_CHUNK_BYTES: usize = 1024 * 1024;
/// The slowest link for which a transfer's deadline waits: 0.1 Mbit/s.
pub const MIN_BYTES_PER_SECOND: u64 = 12_500;
