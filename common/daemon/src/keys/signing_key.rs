//! The key with which a daemon signs protocol messages and its audit log. It is stored as hex-encoded PKCS#8 in a file
//! that only its owner can read.

use std::path::Path;

use anyhow::Context as _;
use tributary_secagg::Identity;
use zeroize::Zeroizing;

/// Reads the key.
///
/// # Errors
/// If the file is missing, is readable by other users, or does not contain a valid key.
pub fn load(path: &Path) -> anyhow::Result<Identity> {
    let error_context = || format!("signing key {}", path.display());
    let text = tributary_files::read_secret(path)?;
    let bytes = Zeroizing::new(hex::decode(text.trim()).with_context(error_context)?);
    Identity::from_pkcs8(&bytes).with_context(error_context)
}

/// Stores a new key.
///
/// # Errors
/// From the file system.
pub fn save(path: &Path, identity: &Identity) -> anyhow::Result<()> {
    let text = Zeroizing::new(hex::encode(&*identity.to_pkcs8()));
    Ok(tributary_files::save(path, text.as_bytes(), true)?)
}
