//! Applies a released model: predicts the rows of a table, generates text, learns a tokenizer from generated text,
//! and adapts a language model to one agency's texts.
//!
//! This crate reads the model's file and its results folder, and must not run a federation.

pub mod adapt;
pub mod generate;
pub mod prediction;
pub mod tokenizer;
