//! How a node and the aggregator reach each other: mutual TLS 1.3 with a post-quantum key
//! exchange, identities in certificates, enrolment, revocation, limits and errors that say what to
//! do.
//!
//! It knows sockets, certificates and the generated gRPC services. It must not know jobs, rounds,
//! budgets, databases or what is inside a frame. No claim of the secure-aggregation protocol rests
//! on this layer: TLS keeps outsiders out, signatures keep the aggregator honest.

mod accept;
pub mod access;
pub mod address;
pub mod backoff;
pub mod ca;
pub mod certificate;
pub mod client;
mod connector;
pub mod credentials;
mod dial;
pub mod enrol;
mod error;
mod foreign;
pub mod identity;
mod liveness;
mod log_throttle;
pub mod members;
mod no_proxy;
mod peer;
mod proxy;
mod relay;
pub mod renew;
pub mod request;
pub mod revocation;
mod serve;
pub mod server;
mod services;
mod sessions;
pub mod slots;
mod socket;
pub mod tls;
pub mod token;
mod verify;

pub use backoff::Backoff;
pub use ca::{CaError, CertificateAuthority};
pub use certificate::Fingerprint;
pub use client::{ClientOptions, connect, connect_for_enrolment};
pub use credentials::{CredentialsError, NodeCredentials, ServerCredentials};
pub use enrol::{EnrolError, Enrolment, OwnCertificate, enrol, enrol_with};
pub use error::{Step, TransportError};
pub use foreign::{ForeignAuthority, ForeignFault};
pub use identity::{ForeignName, IdentityError, TrustDomain};
pub use liveness::Liveness;
pub use log_throttle::LogThrottle;
pub use members::ClientAuthorities;
pub use peer::{PeerIdentity, PeerInfo, remote_of, require_agency, require_member};
pub use proxy::{Proxy, ProxyError};
pub use relay::{Relay, Relayed};
pub use renew::RenewError;
pub use request::CertificateRequest;
pub use revocation::{PeerCertificate, RevocationList, RevocationSet, Revocations};
pub use serve::serve;
pub use server::{ServerOptions, ServerTls};
pub use services::{
    control_client, control_server, enrolment_client, federation_client, membership_client, routes,
    v1, with_control,
};
pub use sessions::{Federation, NodeFrames, ServerFrames};
pub use tls::install_provider;
pub use token::{EnrolmentToken, TokenError};
pub use tributary_wire::{AgencyName, Member, PersonName, Role};
