//! Applies a released model: predicts the rows of a table, generates text, and learns a tokenizer from generated text.
//!
//! This crate reads the model's file and its results folder, and must not run a federation.

pub mod generate;
pub mod prediction;
pub mod tokenizer;
