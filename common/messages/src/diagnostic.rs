//! The diagnostic type, and its line for a terminal.

use std::fmt;

use crate::shell;

/// The code of a message that arrived without one, as those of older software do. Interfaces show its text unchanged.
pub const UNCODED: &str = "uncoded";

/// How much attention a message needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// A line without a label.
    Text,
    /// Information that needs no action.
    Note,
    /// The user should check something that Tributary cannot know, or the request may fail.
    Warning,
    /// The command has failed.
    Error,
}

/// A value that a message suggests for an option.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Setting {
    /// The option's long name, without dashes in front.
    pub name: String,
    /// The value, not quoted for a shell, or the placeholder `COLUMN` or `VALUE`.
    pub value: String,
}

/// A message for a user. Programs branch on its level and its code, and never on its text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[must_use]
pub struct Diagnostic {
    /// How much attention it needs.
    pub level: Level,
    /// The subject, in snake case. A released code is never renamed.
    pub code: String,
    /// The sentences, without a label. They refer to options in the notation of [`crate::options`].
    pub text: String,
    /// The suggested settings, which each interface adds to the text in its own syntax.
    pub settings: Vec<Setting>,
}

impl Level {
    /// Returns [`Self::Warning`] or [`Self::Note`].
    pub fn warning_if(is_warning: bool) -> Self {
        if is_warning { Self::Warning } else { Self::Note }
    }

    /// The label in a terminal, and the kind of the event.
    pub fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

impl Setting {
    /// Returns the command-line option, as it follows a text.
    pub(crate) fn to_suffix(&self) -> String {
        format!(" [--{} {}]", self.name, shell::quoted(&self.value))
    }
}

impl Diagnostic {
    /// Creates a diagnostic that suggests no settings.
    pub fn new(level: Level, code: &str, text: String) -> Self {
        Self { level, code: code.to_owned(), text, settings: Vec::new() }
    }

    /// Reads a line of a peer or a child process. In both protocols, a label in front states the level.
    pub fn from_line(code: &str, line: &str) -> Self {
        let read =
            |level: Level| Some((level, line.strip_prefix(level.name())?.strip_prefix(": ")?));
        let labelled = [Level::Note, Level::Warning, Level::Error].into_iter().find_map(read);
        let (level, text) = labelled.unwrap_or((Level::Text, line));
        Self::new(level, code, text.to_owned())
    }

    /// Adds a suggested setting.
    pub fn suggest(mut self, name: &str, value: &str) -> Self {
        self.settings.push(Setting { name: name.to_owned(), value: value.to_owned() });
        self
    }

    /// Returns the text, followed by the suggested settings as command-line options.
    pub(crate) fn text_with_settings(&self) -> String {
        self.settings.iter().fold(self.text.clone(), |text, setting| text + &setting.to_suffix())
    }
}

/// Formats the line for a terminal.
impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.level != Level::Text {
            write!(f, "{}: ", self.level.name())?;
        }
        f.write_str(&self.text_with_settings())
    }
}

/// Returns each diagnostic's line for a terminal.
pub fn to_lines(diagnostics: &[Diagnostic]) -> Vec<String> {
    diagnostics.iter().map(Diagnostic::to_string).collect()
}
