//! The section `[ledger_copy]` of `node.toml`.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The section's name.
pub const SECTION: &str = "ledger_copy";

/// The folder for the copy that the systemd units make writable.
pub const SERVICE_FOLDER: &str = "/srv/tributary-ledger";

/// The folder or bucket that holds the copy of the budget ledger. Files are relative to the data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LedgerCopyConfig {
    /// The full path of a folder on another disk, or `s3://BUCKET/PREFIX`. Each node needs a location of its own.
    pub location: String,
    /// For a bucket: a file with the lines `aws_access_key_id = ..` and `aws_secret_access_key = ..`, which only the
    /// node's user can read. The key must be allowed to read, write and list objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_file: Option<PathBuf>,
    /// For a bucket: the S3 server, `https://HOST:PORT`. If left out, it is Amazon's server for the region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// For a bucket: its region; `us-east-1` if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// For a bucket: a PEM file with certificate authorities to trust in addition to the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// For a bucket: the KMS key with which the server encrypts the copy. If left out, the bucket's default applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kms_key: Option<String>,
}

impl LedgerCopyConfig {
    /// Reads only this section from the text of `node.toml`, so that a mistake elsewhere does not block the database.
    ///
    /// # Errors
    /// Fails if the section is invalid, or if the text mentions the section and is not TOML.
    pub fn from_node_settings(text: &str) -> Result<Option<Self>, String> {
        #[derive(Deserialize)]
        struct File {
            ledger_copy: Option<LedgerCopyConfig>,
        }
        let code = |line: &str| line.split('#').next().is_some_and(|code| code.contains(SECTION));
        if !text.lines().any(code) {
            return Ok(None);
        }
        let file: File = toml::from_str(text).map_err(|error| error.message().to_owned())?;
        file.ledger_copy.as_ref().map(Self::check).transpose()?;
        Ok(file.ledger_copy)
    }

    /// Returns whether the location is a bucket.
    pub fn is_bucket(&self) -> bool {
        self.location.starts_with("s3://")
    }

    /// Checks that the settings suit the kind of location.
    ///
    /// # Errors
    /// Describes the invalid setting.
    pub fn check(&self) -> Result<(), String> {
        let folder_only = Self { location: self.location.clone(), ..Self::default() };
        let problem = if self.is_bucket() {
            self.credentials_file.is_none().then_some("a bucket needs credentials_file")
        } else if !Path::new(&self.location).is_absolute() {
            Some("location must be the full path of a folder, or s3://BUCKET/PREFIX")
        } else {
            (*self != folder_only).then_some("a folder takes none of the settings for a bucket")
        };
        problem.map_or(Ok(()), |problem| Err(format!("{SECTION}: {problem}")))
    }
}
