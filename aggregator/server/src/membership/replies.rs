//! A cache of recent enrolment replies, so that a node that was interrupted before it stored its certificate can repeat
//! its request.
//!
//! A repeated request gets the same certificate, and no new one is issued. The certificate is of no use without the
//! private key of the request, which never left the node. The replies are in this process's memory only.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// Maximum number of cached replies, which exceeds the number of agencies in a federation. Each reply takes about a
/// kilobyte.
const MAX_REPLIES: usize = 4096;

/// The complete content of an enrolment request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EnrolmentRequest {
    pub(super) token_hash: [u8; 32],
    pub(super) certificate_request: Vec<u8>,
    pub(super) signing_key: Option<[u8; 32]>,
}

/// The certificate that was issued for a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct IssuedCertificate {
    pub(super) chain_pem: String,
    /// The SHA-256 of the certificate's public key, by which the aggregator's database identifies the certificate.
    pub(super) key: [u8; 32],
}

/// The most recent replies, ordered from oldest to newest.
#[derive(Debug, Default)]
pub(crate) struct RecentReplies(Mutex<VecDeque<(EnrolmentRequest, IssuedCertificate)>>);

impl RecentReplies {
    pub(super) fn insert(&self, request: EnrolmentRequest, issued: IssuedCertificate) {
        let mut replies = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if replies.len() >= MAX_REPLIES {
            replies.pop_front();
        }
        replies.push_back((request, issued));
    }

    /// Returns the certificate issued for an earlier, identical request.
    pub(super) fn find(&self, request: &EnrolmentRequest) -> Option<IssuedCertificate> {
        let replies = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        replies.iter().find(|(earlier, _)| earlier == request).map(|(_, issued)| issued.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_identical_request_gets_the_reply_again() {
        let replies = RecentReplies::default();
        let request = || EnrolmentRequest {
            token_hash: [1; 32],
            certificate_request: vec![2],
            signing_key: Some([3; 32]),
        };
        let issued = IssuedCertificate { chain_pem: "chain".to_owned(), key: [4; 32] };
        replies.insert(request(), issued.clone());
        assert_eq!(replies.find(&request()), Some(issued.clone()));
        for other in [
            EnrolmentRequest { token_hash: [0; 32], ..request() },
            EnrolmentRequest { certificate_request: vec![0], ..request() },
            EnrolmentRequest { signing_key: Some([0; 32]), ..request() },
        ] {
            assert_eq!(replies.find(&other), None);
        }
        for _ in 0..MAX_REPLIES {
            replies.insert(EnrolmentRequest { token_hash: [0; 32], ..request() }, issued.clone());
        }
        assert_eq!(replies.find(&request()), None);
    }
}
