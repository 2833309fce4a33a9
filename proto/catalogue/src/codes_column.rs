//! The description of a column whose cells list any number of codes. Cards publish it as an extension.

use regex::{Regex, RegexBuilder};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_job::spec::{MAX_CODES, Terms};
use tributary_settings::validation::ErrorCollector;
use tributary_value::number::format_thousands;

use crate::checks::{MAX_NAME_CHARS, check_list, check_required_line};

/// Maximum bytes of a compiled pattern. Matching takes time in proportion to this size and to the code's length.
const MAX_PATTERN_BYTES: usize = 1 << 19;

/// A column of lists of codes. If it names valid codes, a cell with another code counts as unreadable, and is no label. Take
/// them from the documentation of the coding system, never from the records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CodesCard {
    /// Up to 5000 valid codes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
    /// A regular expression that a whole valid code matches, in any letter case, such as `'[A-Z]\d\d(\.\d+)?'`. A code is
    /// valid if it matches or is among `values`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// Whether two codes may differ only in their dots, as 1.11 and 11.1 do. Otherwise a model that reads the column ignores
    /// dots, unless two of `values` differ so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dots_matter: bool,
}

impl CodesCard {
    /// Whether the card says which codes are valid.
    #[must_use]
    pub fn names_valid_codes(&self) -> bool {
        !self.values.is_empty() || self.pattern.is_some()
    }

    /// Compiles the pattern. Returns `None` if there is none, or if it is invalid, which no validated card's is.
    #[must_use]
    pub fn compile_pattern(&self) -> Option<Regex> {
        compile(self.pattern.as_ref()?).ok()
    }

    /// Returns how a model reads the column as an input.
    #[must_use]
    pub fn terms(&self) -> Terms {
        let dots_matter =
            self.dots_matter || Self::differ_only_in_dots(self.values.iter().map(String::as_str));
        if dots_matter { Terms::CodesWithDots } else { Terms::Codes }
    }

    /// Whether two of these codes have their dots in different places, and are otherwise equal. `E119` and `E11.9` are two
    /// spellings of one code.
    pub fn differ_only_in_dots<'a>(codes: impl Iterator<Item = &'a str>) -> bool {
        let mut seen = std::collections::HashMap::new();
        let mut dotted = codes.filter(|code| code.contains('.')).map(str::to_lowercase);
        dotted
            .any(|code| *seen.entry(code.replace('.', "")).or_insert_with(|| code.clone()) != code)
    }

    pub(crate) fn describe(&self) -> String {
        match (&self.pattern, self.values.len()) {
            (Some(pattern), _) => format!("lists of codes like {pattern}"),
            (None, 0) => "lists of codes".to_owned(),
            (None, count) => format!("lists with any of {} codes", format_thousands(count)),
        }
    }

    pub(crate) fn collect_mistakes(&self, field: &str, mistakes: &mut ErrorCollector) {
        if !self.values.is_empty() {
            check_list(&format!("{field}.values"), &self.values, MAX_CODES, mistakes);
        }
        let Some(pattern) = &self.pattern else { return };
        let field = format!("{field}.pattern");
        check_required_line(mistakes, &field, pattern, MAX_NAME_CHARS);
        if let Err(error) = compile(pattern) {
            let cause = error.to_string().lines().last().unwrap_or_default().replace("error: ", "");
            mistakes.report(field, format!("is not a usable regular expression: {cause}"));
        }
    }
}

fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    let build = |text: &str| {
        RegexBuilder::new(text).case_insensitive(true).size_limit(MAX_PATTERN_BYTES).build()
    };
    // A stray parenthesis could otherwise close the group that anchors the pattern.
    build(pattern)?;
    build(&format!("^(?:{pattern})$"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Codebook;

    #[test]
    fn a_pattern_covers_a_whole_code_and_must_be_valid() {
        let card =
            |pattern: &str| CodesCard { pattern: Some(pattern.to_owned()), ..CodesCard::default() };
        let pattern = card(r"[A-Z]\d\d(\.\d+)?|none").compile_pattern().unwrap();
        assert_eq!(
            ["r50.9", "R50", "R509", "xR50"].map(|code| pattern.is_match(code)),
            [true, true, false, false]
        );
        for invalid in ["a)|(b", "(a{999}){999}"] {
            let error =
                Codebook::from_toml(&format!("columns.c.codes.pattern = '{invalid}'")).unwrap_err();
            assert!(
                error.to_string().contains("columns.c.codes.pattern: is not a usable"),
                "{error}"
            );
        }
    }

    #[test]
    fn dots_matter_only_if_their_place_tells_codes_apart() {
        let terms = |values: [&str; 2]| {
            CodesCard { values: values.map(str::to_owned).into(), ..CodesCard::default() }.terms()
        };
        assert_eq!(
            [["1.11", "11.1"], ["E11.9", "E119"]].map(terms),
            [Terms::CodesWithDots, Terms::Codes]
        );
    }
}
