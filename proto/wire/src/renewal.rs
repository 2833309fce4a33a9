//! The validated request and reply of certificate renewal. They are independent of the generated protobuf types.

/// A member's request for a new certificate, or only for the current list of certificate authorities (CAs).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Renew {
    /// The unverified PKCS#10 request for a new key as DER, or `None` to ask only for the CAs.
    pub certificate_request: Option<Vec<u8>>,
    /// SHA-256 fingerprints of the authorities that the member trusts now.
    pub trusted_authorities: Vec<[u8; 32]>,
}

/// The aggregator's reply to a renewal request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Renewed {
    /// The new certificate chain, leaf first. `None` if the request asked only for the CAs.
    pub certificate_chain_pem: Option<String>,
    /// The authorities to trust from now on.
    pub ca_pem: String,
    /// Whether the member should renew its current client certificate now, whatever its age.
    pub renew_now: bool,
}
