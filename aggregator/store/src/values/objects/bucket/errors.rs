//! Turns a bucket's failures into causes and remedies. The codes are those of "Error responses" in the S3 API reference.

use std::error::Error as StdError;

use object_store::Error;

use crate::failure_cause::FailureCause;
use crate::values::objects::Failure;

const ACCESS_ADVICE: &str = "Check that the bucket exists, and that the access key may read, write, list and delete \
    objects. If the bucket's policy demands encryption, set `objects_encryption` or `objects_kms_key` under [store]";

/// A failure whose text includes the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct BucketError {
    pub(super) cause: FailureCause,
    pub(super) text: String,
}

impl BucketError {
    pub(super) fn refused(text: String) -> Self {
        Self { cause: FailureCause::Refused, text }
    }

    /// Returns the error for an S3 error code that has a specific remedy.
    pub(super) fn from_code(code: &str) -> Option<Self> {
        let advice = match code {
            "NoSuchBucket" => "Create the bucket, or correct `objects` under [store]",
            "AccessDenied" => ACCESS_ADVICE,
            "RequestTimeTooSkewed" => "Correct this machine's clock",
            "AuthorizationHeaderMalformed" | "PermanentRedirect" => {
                "Set `objects_region` under [store] to the bucket's region, and check `objects_endpoint`"
            }
            _ if code.starts_with("KMS.") && code != "KMS.ThrottlingException" => {
                "Check `objects_kms_key` under [store]: the key has to be enabled, and in the bucket's region"
            }
            _ => return None,
        };
        Some(Self::refused(format!("the server answers {code}. {advice}")))
    }
}

/// The bucket rejects the credentials as expired or invalid. The remedy depends on where the credentials came from.
#[derive(Debug, thiserror::Error)]
#[error("the credentials {problem} ({code})")]
pub(super) struct BadCredentials {
    code: String,
    problem: &'static str,
}

impl BadCredentials {
    pub(super) fn from_code(code: &str) -> Option<Self> {
        let problem = match code {
            "ExpiredToken" | "TokenRefreshRequired" => "have expired",
            "InvalidToken" | "InvalidTokenId" | "InvalidAccessKeyId" | "SignatureDoesNotMatch" => {
                "are wrong or were revoked"
            }
            _ => return None,
        };
        Some(Self { code: code.to_owned(), problem })
    }
}

/// Returns the problem with the credentials, if they caused the error.
pub(super) fn credentials_problem(error: &Error) -> Option<String> {
    find_source::<BadCredentials>(error).map(ToString::to_string)
}

/// Returns the cause and the message, including the remedy, of an error that does not concern the credentials.
pub(super) fn classify_failure(error: Error) -> Failure {
    if let Some(explained) = find_source::<BucketError>(&error) {
        return (explained.cause, explained.text.clone());
    }
    match error {
        Error::PermissionDenied { source, .. }
        | Error::Unauthenticated { source, .. }
        | Error::NotFound { source, .. } => {
            (FailureCause::Refused, format!("{source}. {ACCESS_ADVICE}"))
        }
        error => {
            let advice = "Check the S3 server, and `objects_endpoint`, `objects_region` and `objects_ca` under [store]";
            (FailureCause::Unreachable, format!("{error}. {advice}"))
        }
    }
}

fn find_source<T: StdError + 'static>(error: &Error) -> Option<&T> {
    let first: &(dyn StdError + 'static) = error;
    std::iter::successors(Some(first), |error| (*error).source())
        .find_map(|error| error.downcast_ref())
}
