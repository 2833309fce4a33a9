//! The transport between members (agencies and users) and the aggregator: mutual TLS 1.3 with post-quantum key
//! exchange, certificate identities, enrolment, revocation, resource limits and actionable errors.
//!
//! This crate handles sockets, certificates and the generated gRPC services. It must not depend on jobs, rounds,
//! budgets, databases or frame contents. No guarantee of secure aggregation relies on this layer: TLS keeps outsiders
//! out, and signatures protect against the aggregator.

#![warn(clippy::indexing_slicing)]

pub mod access;
pub mod client;
pub mod download;
pub mod enrol;
mod error;
mod peer;
pub mod pki;
mod relay;
pub mod renew;
pub mod roster;
pub mod server;
mod services;
mod sessions;
mod silence;
mod socket;

pub use client::backoff::Backoff;
pub use client::frames::ServerFrames;
pub use client::liveness::Liveness;
pub use client::proxy::{Proxy, ProxyError};
pub use client::{ClientOptions, connect, connect_for_enrolment};
pub use enrol::{
    EnrolError, Enrolment, OwnCertificate, enrol, enrol_with_own_certificate, enrol_with_request,
};
pub use error::{Step, TransportError};
pub use peer::{PeerIdentity, PeerInfo, remote_address, require_agency, require_member};
pub use pki::ca::{CaError, CertificateAuthority};
pub use pki::certificate::Fingerprint;
pub use pki::credentials::{CredentialsError, NodeCredentials, ServerCredentials};
pub use pki::foreign::{ForeignAuthority, ForeignFault};
pub use pki::identity::{ForeignName, IdentityError, TrustDomain};
pub use pki::invitation::{Invitation, InvitationError};
pub use pki::members::ClientAuthorities;
pub use pki::request::CertificateRequest;
pub use pki::revocation::{PeerCertificate, RevocationList, RevocationSet, Revocations};
pub use pki::tls::install_provider;
pub use pki::token::{EnrolmentToken, TokenError};
pub use relay::{Relay, RelayedSession};
pub use renew::RenewError;
pub use server::log_throttle::LogThrottle;
pub use server::serve::serve;
pub use server::{ServerOptions, ServerTls};
pub use services::{
    control_client, control_server, enrolment_client, federation_client, membership_client, routes,
    v1, with_control,
};
pub use sessions::{Federation, NodeFrames};
pub use tributary_wire::{AgencyName, Member, PersonName, Role};
