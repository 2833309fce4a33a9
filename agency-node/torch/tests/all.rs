//! All integration tests of this crate in one binary, which saves link time.

mod hugging_face;
mod pretrained;
mod program;
mod second_trainer;
