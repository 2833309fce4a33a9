//! The certificate request of an enrolment in progress, kept on disk so that an interrupted enrolment can be repeated.
//!
//! If the node repeats an identical request, the aggregator returns the certificate that it issued the first time,
//! although the first request has used up the enrolment token.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tributary_transport::{CertificateRequest, EnrolmentToken};
use zeroize::{Zeroize as _, Zeroizing};

use crate::data_dir::DataDir;

/// The file's content. It holds a private key.
#[derive(Serialize, Deserialize)]
struct StoredRequest {
    /// The token's hash, in hex. An enrolment with a different token needs a new key pair, because the aggregator
    /// issues only one certificate per public key.
    token_hash: String,
    key_pem: String,
    /// The certificate request, as DER in hex.
    request_der: String,
    /// The public key, as DER in hex.
    public_key_der: String,
}

impl Drop for StoredRequest {
    fn drop(&mut self) {
        self.key_pem.zeroize();
    }
}

/// The request that was stored for this token, or a new one, which is stored before it is returned.
pub(super) fn request(dir: &DataDir, token: &EnrolmentToken) -> anyhow::Result<CertificateRequest> {
    let (path, token_hash) = (path(dir), hex::encode(token.secret_hash()));
    if path.exists() {
        let stored = serde_json::from_str::<StoredRequest>(&tributary_files::read_secret(&path)?);
        if let Some(stored) = stored.ok().filter(|stored| stored.token_hash == token_hash) {
            return Ok(CertificateRequest {
                key_pem: Zeroizing::new(stored.key_pem.clone()),
                request_der: hex::decode(&stored.request_der)?,
                public_key_der: hex::decode(&stored.public_key_der)?,
            });
        }
    }
    let request = CertificateRequest::generate()?;
    let text = Zeroizing::new(serde_json::to_string(&StoredRequest {
        token_hash,
        key_pem: request.key_pem.to_string(),
        request_der: hex::encode(&request.request_der),
        public_key_der: hex::encode(&request.public_key_der),
    })?);
    tributary_files::save(&path, text.as_bytes(), true)?;
    Ok(request)
}

/// Removes the file once the node's enrolment is complete.
pub(crate) fn remove(dir: &DataDir) -> anyhow::Result<()> {
    tributary_files::if_exists(std::fs::remove_file(path(dir)))?;
    Ok(())
}

fn path(dir: &DataDir) -> PathBuf {
    dir.path().join("enrolment.pending")
}
