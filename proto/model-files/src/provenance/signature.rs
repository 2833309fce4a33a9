//! The signature over a model's whole release directory, in the OpenSSF Model Signing format: an in-toto statement with
//! the hash of every file, in a Sigstore bundle that can be verified offline, without a transparency log.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::{Value, json};

use super::in_toto::Envelope;
use super::{ProvenanceError, ReleaseSigner, SIGNATURE, sha256};

const PREDICATE: &str = "https://model_signing/signature/v1.0";

/// The part of a Sigstore bundle that verification needs. The rest only locates the key, which the verifier already
/// has.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Bundle {
    pub(super) dsse_envelope: Envelope,
}

/// Signs the files and returns the Sigstore bundle. The statement's subject is named after the job.
pub(super) fn sign(
    job: &str,
    files: &BTreeMap<String, Vec<u8>>,
    signer: &dyn ReleaseSigner,
) -> Result<Value, ProvenanceError> {
    // The subject's digest is the hash of the concatenated file hashes.
    let (mut resources, mut concatenated_hashes) = (Vec::new(), Vec::new());
    for (name, content) in files {
        let hash = digest(&SHA256, content);
        concatenated_hashes.extend_from_slice(hash.as_ref());
        let hash = hex::encode(hash);
        resources.push(json!({"name": name, "algorithm": "sha256", "digest": hash}));
    }
    let statement = json!({
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": job, "digest": {"sha256": sha256(&concatenated_hashes)}}],
        "predicateType": PREDICATE,
        "predicate": {
            "serialization": {
                "method": "files",
                "hash_type": "sha256",
                "allow_symlinks": false,
                "ignore_paths": [SIGNATURE],
            },
            "resources": resources,
        },
    });
    Ok(json!({
        "mediaType": "application/vnd.dev.sigstore.bundle.v0.3+json",
        "verificationMaterial": {
            "publicKey": {"hint": sha256(signer.public_pem().as_bytes())},
            "tlogEntries": [],
        },
        "dsseEnvelope": Envelope::seal(&statement, signer)?,
    }))
}

/// Returns the hashes in a signed statement, by file name.
pub(super) fn hashes(statement: &Value) -> Result<BTreeMap<String, String>, String> {
    if statement["predicateType"] != PREDICATE {
        return Err("is not a model signature".to_owned());
    }
    let resources = statement["predicate"]["resources"].as_array().into_iter().flatten();
    let parse_resource = |resource: &Value| {
        let text = |field: &str| resource[field].as_str().map(str::to_owned);
        let hash = text("digest").filter(|_| resource["algorithm"] == "sha256");
        Some((text("name")?, hash?))
    };
    let hashes = resources
        .map(|resource| parse_resource(resource).ok_or("names a file without its SHA-256"));
    Ok(hashes.collect::<Result<_, _>>()?)
}
