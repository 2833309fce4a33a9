//! The interpretation of the proxy variables for the gRPC client and all HTTP clients. It follows curl, except where
//! released HTTP clients, which followed ureq, depend on another reading.
//!
//! It resolves no names and opens no connections.

mod address;
mod http_clients;
mod no_proxy;
mod variables;

pub use address::{ProxyAddress, ProxyError};
pub use http_clients::{Loopback, ProxyRouter};
pub use no_proxy::NoProxy;
pub use variables::{ProxyVariables, Scheme};
