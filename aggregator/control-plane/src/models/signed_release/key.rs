//! The key that signs model releases, and the aggregator's certification of it.
//!
//! The key is separate because third-party verification tools do not support the key with which the aggregator signs
//! protocol messages. A party that has pinned the aggregator's key trusts the release key through the signature in
//! `release-key.json`.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::json;
use tributary_daemon::keys::release_key::ReleaseKey;
use tributary_job::canonical_json;
use tributary_job::manifest::release_key_digest;
use tributary_model_files::provenance::{ReleaseSigner, sha256};
use tributary_secagg::Identity;

use crate::data_dir::DataDir;

/// Signs model releases.
pub struct Signer {
    key: ReleaseKey,
    identity: Arc<Identity>,
}

impl Signer {
    /// Loads the key from a file, or creates it if the file is missing.
    ///
    /// # Errors
    /// If the file cannot be read or created, or is readable by other users.
    pub fn open(key: &Path, identity: Arc<Identity>) -> anyhow::Result<Self> {
        // All agencies of the first job ask at once, and the threads of a process create the key in the same temporary
        // file.
        static OPENING: Mutex<()> = Mutex::new(());
        let _opening = OPENING.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(Self { key: ReleaseKey::load_or_create(key)?, identity })
    }

    /// Returns canonical JSON with the public release key, the aggregator's signature on it, and the aggregator's
    /// public key.
    ///
    /// # Errors
    /// If the document cannot be serialised as canonical JSON.
    pub fn certified_key_json(&self) -> anyhow::Result<String> {
        let key = self.key.public_pem();
        let signature = hex::encode(self.identity.sign(&release_key_digest(&key).0));
        let aggregator = self.identity.verifying_key().to_string();
        let document = json!({ "key": key, "signature": signature, "aggregator": aggregator });
        Ok(canonical_json(&document)?)
    }
}

impl ReleaseSigner for Signer {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        self.key.sign(message)
    }

    fn public_pem(&self) -> String {
        self.key.public_pem()
    }
}

/// Returns the hex SHA-256 of the public release key as it appears in a release's `release-key.pem`, or `None` if the
/// key has not been created yet.
///
/// # Errors
/// If the key's file cannot be read, or is readable by other users.
pub fn fingerprint(dir: &DataDir) -> anyhow::Result<Option<String>> {
    let path = dir.release_key();
    if !path.exists() {
        return Ok(None);
    }
    let key = ReleaseKey::load_or_create(&path)?.public_pem();
    Ok(Some(sha256(key.as_bytes())))
}
