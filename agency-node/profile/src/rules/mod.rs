//! The rules that decide what a column's cells mean. They work on statistics, and read no table.

pub mod codes;
pub mod sentinels;
pub mod words;
