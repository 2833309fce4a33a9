//! Where a base comes from: for people, for a steward's command that fetches it, and for PEFT, which finds it again by its name.
//!
//! What counts is the hash that stands beside it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::family::pretrained::{MAX_BYTES, check_about};
use crate::spec::{SpecError, require};

/// A public model on the model hub.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// Its name there.
    pub name: String,
    /// The commit there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Its licence, as its card has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub licence: Option<String>,
    /// Length of the file with its weights.
    pub bytes: u64,
}

impl Origin {
    /// Name and commit.
    pub(super) fn named(&self) -> (&str, Option<&str>) {
        (&self.name, self.revision.as_deref())
    }

    pub(super) fn check(&self) -> Result<(), SpecError> {
        let (name, revision) = self.named();
        check_about("model.origin", name, revision, self.licence.as_deref())?;
        require(self.bytes <= MAX_BYTES, "model.origin.bytes", "no file is as long")
    }
}
