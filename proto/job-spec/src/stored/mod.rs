//! What stored jobs need, so that their plans, states and documents can be derived again as their release derived them.
//!
//! Nothing here chooses a version: callers take it from a stored manifest. A node's engine and the coordinator run only a
//! `RunnableJob`, and must not depend on this module. What a released version computes never changes.

mod bases;
mod manifest;
mod predicates;
mod settings;
mod wording;
