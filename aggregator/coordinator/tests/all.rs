//! All integration tests of this crate in one program, because each additional program costs a link step.

mod absence;
mod approval;
mod attempts;
mod common;
mod continuation;
mod coordinator;
mod exclusion;
mod hold;
mod keying;
mod memory;
mod pauses;
mod recovery;
mod resumption;
mod short_rounds;
mod stalling;
mod stopping;
mod turns;
mod weight;
