//! The signed first line of the copy's newest file. It states the copy's length and last hash, so that a truncated or
//! foreign copy is recognised. The hash chain extends its signature to every entry.

use serde::{Deserialize, Serialize};
use tributary_ledger::Head;
use tributary_secagg::{Digest, Identity, VerifyingKey, hash};

/// The version of the copy's layout.
const FORMAT: u32 = 1;

/// What a node has stated about its copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// The signing key of the node that wrote the copy.
    pub key: VerifyingKey,
    /// The copy's length and last hash.
    pub head: Head,
    /// Whether the node has stopped writing to this copy, which therefore lacks later charges.
    pub is_closed: bool,
}

/// The stored form.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    format: u32,
    key: String,
    head: String,
    closed: bool,
    signature: String,
}

impl Header {
    /// Returns the signed line.
    pub(super) fn sign(identity: &Identity, head: &Head, is_closed: bool) -> String {
        let head = format!("{}:{}", head.length, head.hash);
        let signature = hex::encode(identity.sign(&digest(&head, is_closed).0));
        let key = identity.verifying_key().to_string();
        serde_json::json!(Line { format: FORMAT, key, head, closed: is_closed, signature })
            .to_string()
    }

    /// Parses a line. Returns `None` unless the key that it names has signed it.
    pub(super) fn verify(line: &str) -> Option<Self> {
        let Line { format, key, head, closed, signature } = serde_json::from_str(line).ok()?;
        let key = VerifyingKey::from_hex(&key).ok().filter(|_| format == FORMAT)?;
        key.verify(&digest(&head, closed).0, &hex::decode(signature).ok()?).ok()?;
        Some(Self { key, head: Head::parse(&head)?, is_closed: closed })
    }
}

fn digest(head: &str, is_closed: bool) -> Digest {
    hash("tributary/ledger-copy/v1", &[head.as_bytes(), &[u8::from(is_closed)]])
}
