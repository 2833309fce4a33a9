//! Bounds on everything a peer may send.
//!
//! The parsers of this crate enforce them on receipt; senders must stay within them, since a frame
//! past a bound is refused at the other end.

/// Largest gRPC message that either side decodes, bytes. Larger things travel in chunks.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// Longest text, characters.
pub const MAX_TEXT_CHARS: usize = 256;
/// Longest agency or dataset name, characters.
pub const MAX_NAME_CHARS: usize = 63;
/// Maximum number of datasets that a node may offer.
pub const MAX_DATASETS: usize = 64;
/// Maximum number of jobs that a node may list as waiting for its agency.
pub const MAX_WAITING_JOBS: usize = 128;
/// Maximum number of concurrent training jobs at a node.
pub const MAX_TRAINING_JOBS: u32 = 16;
/// Largest card of a dataset, bytes of canonical JSON.
pub const MAX_CARD_BYTES: usize = 128 * 1024;
/// Largest statement of an agency's published limits for all of its datasets, bytes of JSON.
pub const MAX_LIMITS_BYTES: usize = 128 * 1024;
/// Maximum number of datasets that a node may list as withdrawn.
pub const MAX_WITHDRAWALS: usize = 1024;
/// Maximum size of an agency's source statement, in bytes of canonical JSON.
pub const MAX_SOURCE_BYTES: usize = 4 * 1024;
/// Maximum number of descriptions of a requester in an offer, one per describing party.
pub const MAX_PERSON_DETAILS: usize = 4;
/// Largest study, bytes of canonical JSON, and largest file that describes one.
pub const MAX_STUDY_BYTES: usize = 64 * 1024;

/// Maximum number of project members, counting users and groups.
pub const MAX_PROJECT_MEMBERS: usize = 1000;
/// Longest link into the portal, characters.
pub const MAX_LINK_CHARS: usize = 1024;
/// Largest manifest, bytes of canonical JSON.
pub const MAX_MANIFEST_BYTES: usize = 3 * 1024 * 1024;
/// Maximum size of an offer in bytes: the manifest, plus the manifest and certificate of a job that it continues. It
/// leaves room for the envelope.
pub const MAX_OFFER_BYTES: usize = MAX_MESSAGE_BYTES - 64 * 1024;
/// Largest secure-aggregation frame, bytes; leaves room for the envelope.
pub const MAX_SECAGG_BYTES: usize = MAX_MESSAGE_BYTES - 64 * 1024;
/// Maximum size of a state chunk, in bytes.
pub const MAX_STATE_CHUNK_BYTES: usize = 1024 * 1024;
/// Maximum number of chunks of a state, which allows 8 GiB.
pub const MAX_STATE_CHUNKS: u32 = 8192;
/// Largest result certificate, bytes: a thousand signatures with their signers fit.
pub const MAX_CERTIFICATE_BYTES: usize = 256 * 1024;
/// Longest enrolment token, characters.
pub const MAX_TOKEN_CHARS: usize = 1024;
/// Largest PKCS#10 request, bytes.
pub const MAX_CSR_BYTES: usize = 16 * 1024;
/// Longest PEM text (chain or CA), bytes.
pub const MAX_PEM_BYTES: usize = 64 * 1024;
/// Maximum number of CAs that a member may trust at a time.
pub const MAX_AUTHORITIES: usize = 8;
/// Largest job file, bytes.
pub const MAX_JOB_BYTES: usize = 1024 * 1024;
/// Longest identifier of a job, characters.
pub const MAX_JOB_NAME_CHARS: usize = 160;
/// Maximum number of notes in a reply.
pub const MAX_NOTES: usize = 8;
/// Longest validity of a token, hours: a year.
pub const MAX_TOKEN_HOURS: u32 = 366 * 24;
/// Longest path of a fetched file, characters.
pub const MAX_PATH_CHARS: usize = 128;
/// Largest piece of a fetched file, bytes.
pub const MAX_FILE_CHUNK_BYTES: usize = 1024 * 1024;
