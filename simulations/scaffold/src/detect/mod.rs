//! Heuristics on a column's statistics. They detect categorical codes, identifiers, target leakage, sentinel values
//! (such as -999) and text among numbers, and choose bounds.

pub(crate) mod bounds;
pub(crate) mod codes;
pub(crate) mod identifiers;
pub(crate) mod leaks;
pub(crate) mod sentinels;
pub(crate) mod words;
