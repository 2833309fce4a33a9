//! The expressions of R's formula notation, which `regress` and `survival` share, and derived variables.

pub(crate) mod cards;
pub(crate) mod derivations;
pub(crate) mod inline;
pub(crate) mod quantity;
pub(crate) mod sql;
pub(crate) mod syntax;
pub(crate) mod text;
