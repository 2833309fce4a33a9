//! All integration tests of this crate as one program: each program more is linked by itself.

mod hugging_face;
mod pretrained;
mod program;
mod second_trainer;
