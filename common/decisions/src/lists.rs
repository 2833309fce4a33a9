//! A user's answers about how the lists of codes in a target are written.

use std::fmt;

use tributary_value::matching::fold;

/// How the cells of a target list its codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListFormat {
    /// In one of the usual spellings.
    Codes,
    /// As a yes-or-no flag for each code.
    Flags,
    /// With this character between the codes.
    Separator(char),
}

impl fmt::Display for ListFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Codes => f.write_str("codes"),
            Self::Flags => f.write_str("flags"),
            Self::Separator(' ') => f.write_str("spaces"),
            Self::Separator(character) => write!(f, "{character}"),
        }
    }
}

/// The values of `--list-format` and `--empty-means-none`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListAnswers {
    /// Each target with its format.
    pub formats: Vec<(String, ListFormat)>,
    /// The targets whose empty cells mean that no code applies.
    pub empty_means_none: Vec<String>,
}

impl ListAnswers {
    /// Parses the options. Each of `formats` is `COLUMN=FORMAT`.
    ///
    /// # Errors
    /// If a format is unknown.
    pub fn parse(formats: &[String], empty_means_none: &[String]) -> Result<Self, String> {
        let parse = |text: &String| {
            let named = text.rsplit_once('=').and_then(|(column, format)| {
                let format = match (format, &Vec::from_iter(format.chars())[..]) {
                    ("codes", _) => ListFormat::Codes,
                    ("flags", _) => ListFormat::Flags,
                    ("spaces", _) => ListFormat::Separator(' '),
                    (_, [character]) => ListFormat::Separator(*character),
                    _ => return None,
                };
                Some((column.trim().to_owned(), format))
            });
            named.ok_or_else(|| {
                format!("--list-format {text:?}: write COLUMN=codes, COLUMN=flags, COLUMN=spaces, or the separator after the =")
            })
        };
        let formats = formats.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Self { formats, empty_means_none: empty_means_none.to_vec() })
    }

    /// Returns the format that the user has named for a target.
    #[must_use]
    pub fn format(&self, column: &str) -> Option<ListFormat> {
        self.formats.iter().rfind(|(name, _)| fold(name) == fold(column)).map(|(_, format)| *format)
    }

    /// Whether the user has said that a target's empty cells mean that no code applies.
    #[must_use]
    pub fn is_empty_none(&self, column: &str) -> bool {
        self.empty_means_none.iter().any(|name| fold(name) == fold(column))
    }

    /// Returns the columns that the answers name.
    #[must_use]
    pub fn columns(&self) -> Vec<String> {
        self.formats.iter().map(|(name, _)| name).chain(&self.empty_means_none).cloned().collect()
    }
}
