//! Text as input of language models: tokenizers, prompts and masking.

pub mod byte_pairs;
pub mod conversation;
pub(crate) mod detokenizer;
pub mod labelled;
mod marks;
pub mod masking;
pub mod preview;
pub(crate) mod prompt_encoder;
pub(crate) mod prompts;
pub(crate) mod text;
pub(crate) mod token_file;
pub(crate) mod tokens;
mod truncation;
mod whole_prompt;
