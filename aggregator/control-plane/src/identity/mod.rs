//! Members and their credentials: certificate authorities, enrolment tokens, revocations and sign-in.

pub mod admission;
pub mod agencies;
pub mod authorities;
pub mod key_bundle;
pub mod links;
pub mod requesters;
pub mod roster;
pub mod sign_in;
pub mod trust;
