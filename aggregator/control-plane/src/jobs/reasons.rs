//! A job's typed reason as the store keeps it: JSON beside the sentence, absent in rows of older software.

use serde::Serialize;
use serde::de::DeserializeOwned;
use tributary_wire::reasons::{EndReason, released};

/// A [`WaitReason`](tributary_wire::reasons::WaitReason) or an [`EndReason`] for the column `reason_code`.
pub fn encode(reason: &impl Serialize) -> Option<String> {
    serde_json::to_string(reason).ok()
}

/// The reason in the column `reason_code`; `None` if there is none of this type.
pub fn decode<T: DeserializeOwned>(code: Option<&str>) -> Option<T> {
    serde_json::from_str(code?).ok()
}

/// The sentence about a job's end for signed job logs. They have no field for a code, so their readers recognise a
/// cancellation by the released wording.
pub fn record_text(text: String, code: Option<&str>) -> String {
    match decode(code) {
        Some(reason @ EndReason::Cancelled) => released::end_text(&reason, &text),
        _ => text,
    }
}
