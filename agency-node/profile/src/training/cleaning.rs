//! Turns the non-numeric cells ("words") of a numeric column into a mapping rule. A limit such as `89+` is read as 89,
//! and other words such as `#DIV/0!` or `unknown` as missing.

use toml::{Table, Value as Toml};
use tributary_decisions::{Decision, Topic};

use crate::counts::{Column, Value, quote_values};
use crate::rules::words::parse_limit;
use crate::wording::count_of_rows;

/// How the words of a numeric column are read.
#[derive(Debug, Default)]
pub(super) struct Cleaning {
    /// Texts that mean that a cell is missing.
    pub missing: Vec<String>,
    /// Limits such as `89+`, each with the number that it is read as.
    limits: Vec<(String, f64)>,
}

impl Cleaning {
    /// Replaces the words in the profile of `column` by numbers or missing values, and adds a warning to `decisions`.
    /// `option` is the flag and value that the warning suggests as an alternative, such as `--category` and the name of
    /// the column.
    pub fn apply(column: &mut Column, option: (&str, &str), decisions: &mut Vec<Decision>) -> Self {
        let (limits, others): (Vec<&Value>, Vec<&Value>) =
            column.words().partition(|word| parse_limit(&word.text).is_some());
        for (words, meaning) in [(&limits, "the number in it"), (&others, "missing")] {
            if words.is_empty() {
                continue;
            }
            let text = format!(
                "Column {:?} is read as numbers. It has {} in {}; such a cell is read as {meaning}.",
                column.name,
                quote_values(words.iter().copied()),
                count_of_rows(words.iter().map(|word| word.rows).sum()),
            );
            let decision = Decision::new(Topic::Words, &column.name, text);
            decisions.push(decision.with_option(option.0, option.1).warn_if(true));
        }
        let spellings = |words: &[&Value]| -> Vec<String> {
            words.iter().flat_map(|word| word.all_spellings()).map(str::to_owned).collect()
        };
        let with_number = |text: String| parse_limit(&text).map(|number| (text, number));
        let cleaning = Self {
            missing: spellings(&others),
            limits: spellings(&limits).into_iter().filter_map(with_number).collect(),
        };
        column.replace_words(parse_limit);
        cleaning
    }

    /// The mapping rule that cleans the column, if it needs one. `decimal` is the column's decimal mark, if it is known.
    pub fn rule(&self, decimal: Option<char>) -> Option<Table> {
        let mut rule = Table::new();
        if !self.missing.is_empty() {
            rule.insert("missing".to_owned(), Toml::from(self.missing.clone()));
        }
        if !self.limits.is_empty() {
            // A `values` rule passes other cells through as text and loses the detected number format, so the rule
            // must state the decimal mark.
            let mark = decimal.unwrap_or('.').to_string();
            let entry = |(text, number): &(String, f64)| {
                (text.clone(), Toml::from(number.to_string().replace('.', &mark)))
            };
            rule.insert("values".to_owned(), Toml::Table(self.limits.iter().map(entry).collect()));
            rule.insert("keep_others".to_owned(), Toml::from(true));
            rule.extend(decimal.map(|_| ("decimal".to_owned(), Toml::from(mark))));
        }
        (!rule.is_empty()).then_some(rule)
    }
}
