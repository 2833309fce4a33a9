//! All integration tests of this crate as one program, because every additional program must be linked separately.

mod answer;
mod attacks;
mod audit;
mod effects;
mod experiment;
mod families;
mod groups;
mod language_evaluation;
mod legacy_wording;
mod release;
mod sensitivity;
mod stopping;
mod tokenizer;
mod toy;
mod utility;
