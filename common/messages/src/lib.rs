//! What commands and pages tell their users: the type [`Diagnostic`], as a line for a terminal and as a JSON event.
//!
//! This crate must not depend on any other workspace crate, and writes only to standard error.

mod diagnostic;
pub mod events;
pub mod options;
pub mod shell;
#[cfg(test)]
mod tests;
pub mod withheld;

pub use diagnostic::{Diagnostic, Level, Setting, UNCODED, to_lines};

/// Creates a note from a code and the arguments of `format!`.
#[macro_export]
macro_rules! note {
    ($code:expr, $($text:tt)+) => {
        $crate::Diagnostic::new($crate::Level::Note, $code, format!($($text)+))
    };
}

/// Creates a warning from a code and the arguments of `format!`.
#[macro_export]
macro_rules! warning {
    ($code:expr, $($text:tt)+) => {
        $crate::Diagnostic::new($crate::Level::Warning, $code, format!($($text)+))
    };
}

/// Creates an error from a code and the arguments of `format!`.
#[macro_export]
macro_rules! error {
    ($code:expr, $($text:tt)+) => {
        $crate::Diagnostic::new($crate::Level::Error, $code, format!($($text)+))
    };
}

/// Emits a line without a label, such as a command's status. It takes the place of `eprintln!`.
#[macro_export]
macro_rules! say {
    ($($text:tt)+) => {
        $crate::Diagnostic::new($crate::Level::Text, "status", format!($($text)+)).emit()
    };
}
