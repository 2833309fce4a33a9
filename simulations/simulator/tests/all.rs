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
mod right_or_withheld;
mod sensitivity;
mod stopping;
mod tokenizer;
mod toy;
mod utility;

/// Whether this is `cargo xtask test --all`, in which some tests try more cases.
fn is_full_test_run() -> bool {
    std::env::var_os("TRIBUTARY_ALL").is_some()
}
