//! All integration tests of this crate as one program: each program more is linked by itself.

mod architecture;
mod clients;
mod consent;
mod deployment;
mod docs;
mod evidence;
mod identity;
mod notices;
mod observe;
mod oracles;
mod queries;
mod refusals;
mod resilience;
mod training;
mod web;
