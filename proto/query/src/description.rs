//! Describes a query in plain language for the data steward who approves it.
//!
//! Names and values are untrusted. They are quoted if they could be mistaken for part of the sentence or contain
//! unprintable characters.
//!
//! Text for people uses [`Wording::Standard`]. Signed manifests and JSON output use [`Wording::Legacy`], which must not
//! change. The first argument of each `wording.pick` below is the standard equivalent of the second.

use std::borrow::Cow;

use super::{Column, Comparison, Filter, Key, Moments, Person, QuerySpec, Tally};
use crate::Rules;
use tributary_dp::Wording;

/// Maximum number of list values that are shown.
const MAX_SHOWN_VALUES: usize = 12;

impl QuerySpec {
    /// Describes the query or analysis for these agencies. The last line states what leaves an agency. Analyses did not
    /// exist in Tributary 0.3.0, so they have only the standard wording.
    pub fn describe(&self, agencies: &[String], wording: Wording) -> Vec<String> {
        self.describe_analysis(agencies).unwrap_or_else(|| self.describe_query(wording))
    }

    /// Describes a query, with one line per table of sums and a final line on what leaves the agency.
    pub fn describe_query(&self, wording: Wording) -> Vec<String> {
        let rows = match &self.filter {
            Some(filter) => format!("rows where {}", self.describe_condition(filter, wording)),
            None => "all rows".to_owned(),
        };
        let groups: Vec<String> =
            self.groups.iter().map(|key| self.describe_key(key, wording)).collect();
        let groups = if groups.is_empty() {
            String::new()
        } else {
            format!(", {} {}", wording.pick("grouped by", "for each"), groups.join(" and "))
        };
        let mut lines: Vec<String> = self
            .tables
            .iter()
            .map(|tally| {
                format!(
                    "{} {rows}{groups}: {}.",
                    wording.pick("For", "Of"),
                    self.describe_tally(tally, wording)
                )
            })
            .collect();
        let unit = match &self.person {
            Some(person) if wording == Wording::Standard => format!(
                "one person (at most {} of the rows with the same {}, sampled at random)",
                person.records,
                quoted(&person.column)
            ),
            Some(person) => format!(
                "one person (all rows with the same {}, of which {}, drawn at random)",
                quoted(&person.column),
                if person.records == 1 {
                    "1 counts".into()
                } else {
                    format!("{} count", person.records)
                }
            ),
            None => "one row".to_owned(),
        };
        lines.extend(self.describe_derived());
        lines.extend(self.describe_account());
        lines.push(format!(
            "The node sends one masked vector of {} sums. Only the total over all agencies is unmasked, with noise of {} times \
             the largest possible contribution of {unit}.",
            self.vector_length(),
            self.noise_multiplier
        ));
        lines
    }

    /// Says that the row account is released, if it is.
    pub(crate) fn describe_account(&self) -> Option<String> {
        let text = "Rows that are used, left out or changed are counted, by reason and column.";
        self.methods.has_row_account().then(|| text.to_owned())
    }

    fn describe_tally(&self, tally: &Tally, wording: Wording) -> String {
        let mut sums = Vec::new();
        if tally.rows {
            sums.push(
                if tally.persons { "the number of persons" } else { "the number of rows" }
                    .to_owned(),
            );
        }
        sums.extend(tally.moments.iter().map(|moments| self.describe_moments(moments, wording)));
        let bands = tally.bands.as_ref().map(|key| {
            format!(" {} {}", wording.pick("by", "in each"), self.describe_key(key, wording))
        });
        let filter = tally.filter.as_ref();
        let filter = filter.map(|filter| {
            format!(", counting only rows where {}", self.describe_condition(filter, wording))
        });
        format!("{}{}{}", sums.join("; "), bands.unwrap_or_default(), filter.unwrap_or_default())
    }

    fn describe_moments(&self, moments: &Moments, wording: Wording) -> String {
        let columns: Vec<Cow<'_, str>> =
            moments.columns.iter().map(|name| self.display_name(name)).collect();
        let (any_column, columns) = (columns.join(" or "), columns.join(" and "));
        let describe_sum = |powers: &[u8; 2]| match powers {
            [0, 0] => wording.pick(
                format!("the number of rows with a value for {columns}"),
                format!("how many have {columns}"),
            ),
            [1, 0] | [0, 1] => {
                format!("the sum of {}", self.describe_operand(&moments.columns, powers, wording))
            }
            [1, 1] => format!("the sum of the products of {columns}"),
            _ => {
                format!(
                    "the sum of squares of {}",
                    self.describe_operand(&moments.columns, powers, wording)
                )
            }
        };
        let mut sums: Vec<String> = moments.products.iter().map(describe_sum).collect();
        sums.push(wording.pick(
            format!("the number of rows where {any_column} is missing"),
            format!("how many lack {columns}"),
        ));
        sums.join(", ")
    }

    /// Returns a column's display name.
    fn display_name<'a>(&'a self, column: &'a str) -> Cow<'a, str> {
        match self.columns.get(column) {
            // A complete date or timestamp keeps its column's name.
            Some(Column::Time { column: source_column, part, .. }) if source_column != column => {
                Cow::Owned(format!("the {} of {}", part.description(), quoted(source_column)))
            }
            _ => quoted(column),
        }
    }

    /// Describes the column that has the nonzero exponent in `powers`, with its bounds.
    fn describe_operand(&self, columns: &[String], powers: &[u8; 2], wording: Wording) -> String {
        let Some(name) = columns.get(usize::from(powers.first() == Some(&0))) else {
            return String::new();
        };
        let bounds = self.columns.get(name).and_then(Column::bounds);
        let name = self.display_name(name);
        match bounds {
            Some((min, max)) => format!(
                "{name} ({} {min} to {max})",
                wording.pick("clamped to the range", "taken to lie in")
            ),
            None => name.into_owned(),
        }
    }

    fn describe_key(&self, key: &Key, wording: Wording) -> String {
        let column = self.display_name(key.column());
        let column_spec = self.columns.get(key.column());
        match key {
            Key::Values { .. } => {
                let values = column_spec.map(Column::values).unwrap_or_default();
                format!("{column} ({})", list(values.iter().map(String::as_str)))
            }
            Key::Numbers { values, .. } => {
                let name = |value: &f64| column_spec.and_then(|column| column.format_value(*value));
                let name = |value: &f64| name(value).unwrap_or_else(|| value.to_string());
                let values: Vec<String> = values.iter().map(name).collect();
                format!("{column} ({})", list(values.iter().map(String::as_str)))
            }
            Key::Bands { width, first, count, .. } => {
                let from = *first as f64 * width;
                wording.pick(
                    format!("{column} ({count} bins of width {width}, starting at {from})"),
                    format!("of {count} bands of {column}, {width} wide, from {from} on"),
                )
            }
        }
    }
}

impl Person {
    /// Describes which of each person's rows are included in an answer.
    pub fn describe(&self, rules: impl Into<Rules>) -> String {
        let rows = match self.records {
            1 => "1 row of each person counts".to_owned(),
            records => format!("{records} rows of each person count at most"),
        };
        let selection = if rules.into().draws_rows_of_persons() {
            "drawn at random"
        } else {
            "taken in table order at agencies with older software"
        };
        format!("{rows}, {selection}")
    }
}

impl QuerySpec {
    /// Describes a row filter in words.
    pub fn describe_condition(&self, filter: &Filter, wording: Wording) -> String {
        let joined = |parts: &[Filter], word: &str| {
            let parts: Vec<String> = parts
                .iter()
                .map(|part| match part {
                    Filter::All(_) | Filter::Any(_) => {
                        format!("({})", self.describe_condition(part, wording))
                    }
                    _ => self.describe_condition(part, wording),
                })
                .collect();
            parts.join(word)
        };
        match filter {
            Filter::All(parts) if parts.is_empty() => {
                wording.pick("TRUE", "anything is").to_owned()
            }
            Filter::Any(parts) if parts.is_empty() => {
                wording.pick("FALSE", "nothing is").to_owned()
            }
            Filter::All(parts) => joined(parts, " and "),
            Filter::Any(parts) => joined(parts, " or "),
            Filter::Not(part) => format!("not ({})", self.describe_condition(part, wording)),
            Filter::Compare { column, is, to } => {
                let name = self.columns.get(column).and_then(|column| column.format_value(*to));
                let to = name.unwrap_or_else(|| to.to_string());
                format!("{} {} {to}", self.display_name(column), is.describe())
            }
            // List all values of a filter without abbreviation, because any of them may affect the data steward's
            // decision.
            Filter::In { column, values } => {
                let values: Vec<_> = values.iter().map(|value| quoted(value)).collect();
                let verb = if values.len() > 1 { wording.pick("is one of", "is") } else { "is" };
                format!("{} {verb} {}", self.display_name(column), values.join(", "))
            }
            Filter::Missing { column } => format!("{} is missing", self.display_name(column)),
        }
    }
}

impl Comparison {
    fn describe(self) -> &'static str {
        match self {
            Self::Less => "is below",
            Self::LessOrEqual => "is at most",
            Self::Equal => "is",
            Self::GreaterOrEqual => "is at least",
            Self::Greater => "is above",
        }
    }
}

/// Quotes a name or value unless it is one plain word.
fn quoted(text: &str) -> Cow<'_, str> {
    let is_plain =
        |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-' | '.');
    if !text.is_empty() && text.chars().all(is_plain) {
        Cow::Borrowed(text)
    } else {
        Cow::Owned(format!("{text:?}"))
    }
}

/// Formats the first values and the number of remaining ones.
fn list<'a>(values: impl ExactSizeIterator<Item = &'a str>) -> String {
    let omitted = values.len().saturating_sub(MAX_SHOWN_VALUES);
    let shown = values.take(MAX_SHOWN_VALUES).map(quoted).collect::<Vec<_>>().join(", ");
    if omitted > 0 { format!("{shown} and {omitted} more") } else { shown }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{by_port, spec};
    use super::super::{TimePart, TimeUnit};
    use super::*;

    #[test]
    fn standard_description_states_filter_groups_sums_and_row_limit() {
        let mut spec = by_port();
        spec.filter =
            Some(Filter::In { column: "port".into(), values: vec!["JFK".into(), "x or y".into()] });
        spec.groups.push(Key::Bands {
            column: "x".into(),
            width: 0.5,
            first: 9,
            count: 2,
            times: 1.0,
        });
        spec.person = Some(Person { column: "who".into(), records: 5 });
        let description = spec.describe_query(Wording::Standard);
        assert_eq!(
            description[0],
            "For rows where port is one of JFK, \"x or y\", grouped by port (EWR, JFK, LGA) and x (2 bins of width 0.5, \
             starting at 4.5): the number of rows; the sum of x (clamped to the range 0 to 10), the number of rows where \
             x is missing."
        );
        assert!(
            description[1].contains("at most 5 of the rows with the same who"),
            "{description:?}"
        );
    }

    #[test]
    fn legacy_description_states_the_sums_and_what_leaves_the_agency() {
        let description = spec().describe_query(Wording::Legacy);
        assert_eq!(
            description,
            [
                "Of all rows: the number of rows; the sum of x (taken to lie in 0 to 10), how many lack x.",
                "The node sends one masked vector of 3 sums. Only the total over all agencies is unmasked, with noise of 20 \
                 times the largest possible contribution of one row."
            ]
        );
        let mut spec = by_port();
        let is = Comparison::GreaterOrEqual;
        let late = Filter::Compare { column: "x".into(), is, to: 3.0 };
        let ports = Filter::In { column: "port".into(), values: vec!["JFK".into()] };
        let either = Filter::Any(vec![ports, Filter::Missing { column: "port".into() }]);
        spec.filter = Some(Filter::All(vec![late, either]));
        let description = spec.describe_query(Wording::Legacy);
        let expected = "Of rows where x is at least 3 and (port is JFK or port is missing), for each port (EWR, JFK, \
                        LGA): the number of rows;";
        assert!(description[0].starts_with(expected), "{}", description[0]);
    }

    #[test]
    fn descriptions_state_the_row_limit_per_person() {
        let person_with_limit = |records| Person { column: "who".into(), records };
        for (records, expected_text) in
            [(1, "of which 1 counts, drawn"), (5, "of which 5 count, drawn")]
        {
            let description = QuerySpec { person: Some(person_with_limit(records)), ..spec() }
                .describe_query(Wording::Legacy);
            assert!(description.last().unwrap().contains(expected_text), "{description:?}");
        }
        let descriptions =
            [1, 5].map(|records| person_with_limit(records).describe(Rules::FromVersion10));
        let expected = ["1 row of each person counts, ", "5 rows of each person count at most, "];
        assert_eq!(
            descriptions,
            expected.map(|description| format!("{description}drawn at random"))
        );
        // Under manifest versions before 10, it is unknown how each agency selected a
        // person's rows.
        assert!(!person_with_limit(1).describe(Rules::UpToVersion9).contains("random"));
    }

    #[test]
    fn misleading_values_are_quoted_and_escaped() {
        let mut spec = by_port();
        let values = ["x).\n\u{1b}[2JNothing leaves.", "JFK or port is LGA", "a, b", ""];
        let values = values.map(str::to_owned).to_vec();
        spec.filter = Some(Filter::In { column: "port".into(), values: values.clone() });
        spec.columns.insert("port".into(), Column::Text { values });
        let description = spec.describe_query(Wording::Legacy);
        let listed = r#""x).\n\u{1b}[2JNothing leaves.", "JFK or port is LGA", "a, b", """#;
        let expected = format!("Of rows where port is {listed}, for each port ({listed}): ");
        assert!(description[0].starts_with(&expected), "{}", description[0]);
        let column = "x".to_owned();
        spec.groups = vec![Key::Bands { column, width: 0.5, first: 9, count: 2, times: 1.0 }];
        assert!(
            spec.describe_query(Wording::Legacy)[0]
                .contains("of 2 bands of x, 0.5 wide, from 4.5 on")
        );
    }

    #[test]
    fn date_parts_are_described_as_dates() {
        let mut spec = by_port();
        let (column, part) = ("day".to_owned(), TimePart::Unit(TimeUnit::Month));
        // Months are counted from January 1970, so 516 to 527 are the months of 2013.
        let months = Column::Time { column, part, min: 516.0, max: 527.0 };
        spec.columns.insert("month of day".into(), months);
        let (column, is) = ("month of day".to_owned(), Comparison::Less);
        let filter = Filter::Compare { column: column.clone(), is, to: 520.0 };
        assert_eq!(
            spec.describe_condition(&filter, Wording::Legacy),
            "the year and month of day is below 2013-05-01"
        );
        spec.groups = vec![Key::Numbers { column, values: vec![516.0, 517.0] }];
        let expected = "for each the year and month of day (2013-01-01, 2013-02-01)";
        assert!(
            spec.describe_query(Wording::Legacy)[0].contains(expected),
            "{:?}",
            spec.describe_query(Wording::Legacy)
        );
        assert_eq!(spec.sources().into_iter().collect::<Vec<_>>(), ["day", "port", "x", "y"]);
    }

    #[test]
    fn long_lists_are_cut() {
        let values: Vec<String> = (0..40).map(|i| i.to_string()).collect();
        let text = list(values.iter().map(String::as_str));
        assert!(text.ends_with("11 and 28 more"), "{text}");
        // Values in a row filter are never abbreviated.
        let all = values.join(", ");
        let filter = Filter::In { column: "x".into(), values };
        assert_eq!(spec().describe_condition(&filter, Wording::Legacy), format!("x is {all}"));
    }
}
