//! Parses text as numbers, dates, times and codes, and decides when two spellings denote the same value.
//!
//! Table cells, values on dataset cards and query constants are all parsed here, so that they are interpreted
//! consistently. This crate handles one value at a time; the caller resolves formats that depend on the whole column.
//! [`terminal`] formats text for display, and [`expression`] is the grammar of row expressions.

pub mod array;
pub mod calendar;
pub mod expression;
pub mod matching;
pub mod money;
mod normalization;
pub mod number;
pub mod spellings;
pub mod spreadsheet;
pub mod terminal;
pub mod time_unit;
