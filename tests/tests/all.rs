//! All integration tests of this crate. They form one test program to save link time.

mod architecture;
mod benchmarks;
mod clients;
mod consent;
mod deployment;
mod docs;
mod evidence;
mod examples;
mod identity;
mod notices;
mod observe;
mod oracles;
mod pytorch;
mod queries;
mod refusals;
mod resilience;
mod training;
mod web;
