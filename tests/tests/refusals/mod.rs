//! Tests of bad input. Each error must name the party, the problem and the remedy, and no state may be lost.

#![allow(clippy::unwrap_used, clippy::panic)]

mod budget;
mod certificates;
mod configuration;
mod disk;
mod enrolment;
mod error_codes;
mod load;
mod protocol;
mod storage;
mod tables;
