//! Encodes and decodes the machine-readable reason why a job waits or has ended. It is stored as JSON beside the
//! human-readable message, and is absent in rows written by older software.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes a [`WaitReason`](tributary_wire::reasons::WaitReason) or an [`EndReason`](tributary_wire::reasons::EndReason) for the column `reason_code`.
pub fn encode(reason: &impl Serialize) -> Option<String> {
    serde_json::to_string(reason).ok()
}

/// Decodes the column `reason_code`. Returns `None` if it is empty or does not hold a reason of type `T`.
pub fn decode<T: DeserializeOwned>(code: Option<&str>) -> Option<T> {
    serde_json::from_str(code?).ok()
}
