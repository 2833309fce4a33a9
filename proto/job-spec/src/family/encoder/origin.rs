//! The origin of a base model. It is shown to users, and is used by a steward's download command and by PEFT, which
//! finds the base model by its name on the hub.
//!
//! The origin is informational; the hash in the job identifies the model.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::family::pretrained::{MAX_BYTES, PublicFile, check_companions, check_model_origin};
use crate::validation::{SpecError, require};

/// A public model on the model hub.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// The model's name on the hub.
    pub name: String,
    /// The commit of the model's repository on the hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The licence stated in the model's card.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub licence: Option<String>,
    /// Size of the weights file, in bytes.
    pub bytes: u64,
    /// The model's other files, which a copy of it needs: its configuration, the tokenizer's settings and licences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub companions: Vec<PublicFile>,
}

impl Origin {
    /// Returns the model's name and commit on the hub.
    pub(super) fn name_and_revision(&self) -> (&str, Option<&str>) {
        (&self.name, self.revision.as_deref())
    }

    pub(super) fn check(&self) -> Result<(), SpecError> {
        let (name, revision) = self.name_and_revision();
        check_model_origin("model.origin", name, revision, self.licence.as_deref())?;
        check_companions("model.origin.companions", &self.companions)?;
        require(self.bytes <= MAX_BYTES, "model.origin.bytes", "exceeds the maximum file size")
    }
}
