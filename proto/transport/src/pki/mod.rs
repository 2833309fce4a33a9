//! The public key infrastructure: certificate authorities, identities, revocation and TLS settings.

pub mod attachment;
pub mod ca;
pub mod certificate;
pub mod credentials;
pub(crate) mod foreign;
pub mod identity;
pub mod invitation;
pub mod members;
pub mod request;
pub mod revocation;
pub mod tls;
pub mod token;
pub(crate) mod verify;
