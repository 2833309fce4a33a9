//! Interprets `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY` for the gRPC client and all HTTP clients. The
//! rules are curl's, except where the HTTP clients must stay compatible with earlier versions of Tributary, which used
//! the rules of the ureq library.
//!
//! This crate resolves no names and opens no connections.

mod address;
mod http_clients;
mod no_proxy;
mod variables;

pub use address::{ProxyAddress, ProxyError};
pub use http_clients::{Loopback, ProxyRouter};
pub use no_proxy::NoProxy;
pub use variables::{ProxyVariables, Scheme};
