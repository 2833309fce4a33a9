//! Numbers that may mean something else than they are read as.
//!
//! How a table writes its numbers is settled when it is registered or mapped, and no later row changes that. So the
//! whole table is looked at again, and people hear where it says something else by now: they may map it anew.

use std::borrow::Cow;
use std::collections::BTreeSet;

use tributary_job::query::{Column, QuerySpec};
use tributary_job::spec::{DataSpec, FeatureSpec};

use super::Records;
use crate::DataError;
use crate::source::survey::Findings;
use crate::source::{Format, column_key};

/// Columns that a job reads as numbers.
pub(super) fn numbers_of_job(spec: &DataSpec) -> Vec<String> {
    let is_number = |feature: &&FeatureSpec| !matches!(feature, FeatureSpec::Category { .. });
    let features = spec.features.iter().filter(is_number).flat_map(FeatureSpec::columns);
    let groups = spec.groups.iter().filter(|group| !group.edges.is_empty());
    let others = groups.map(|group| group.column.clone()).chain(spec.label.numbers().cloned());
    features.map(Cow::into_owned).chain(others).collect()
}

/// Columns that a question reads as numbers.
pub(super) fn numbers_of_question(spec: &QuerySpec) -> Vec<String> {
    let numbers = spec.columns.iter().filter(|(_, column)| matches!(column, Column::Number { .. }));
    numbers.map(|(name, _)| name.clone()).collect()
}

impl Records {
    /// Columns of the file, as [`column_key`] has them, of which these numbers are made and whose way to write them nobody
    /// has settled.
    pub(super) fn open_columns(&self, numbers: &[String]) -> BTreeSet<String> {
        let by_rules = self.mapping.decimals().map(|(column, _)| column);
        let settled = self.mapping.written().keys().map(String::as_str).chain(by_rules);
        let settled: BTreeSet<String> = settled.map(column_key).collect();
        let read = numbers.iter().flat_map(|column| self.mapping.inputs(column));
        read.map(|column| column_key(&column)).filter(|key| !settled.contains(key)).collect()
    }

    /// Whether cells may be numbers that are written in several ways. Texts have no numbers, and those of images and
    /// databases mean one thing.
    pub(super) fn has_written_numbers(&self) -> bool {
        !self.is_elsewhere() && !matches!(self.reading().format, Format::Texts | Format::Images)
    }

    /// Where the numbers of `open` columns may mean something else, in a line each with what to do.
    pub(super) fn unsettled(
        found: Result<Findings, DataError>,
        open: &BTreeSet<String>,
    ) -> Vec<String> {
        let found = match found {
            Ok(found) => found,
            Err(error) => return vec![format!("how numbers are written cannot be told: {error}")],
        };
        let is_open = |name: &str| open.contains(&column_key(name));
        let mut remarks = Vec::new();
        for (name, problem) in &found.unclear {
            if problem.contains("decimal") && is_open(name) {
                let key = serde_json::Value::from(name.as_str());
                remarks.push(format!("{name}: {problem}, under [written.{key}] of the mapping"));
            }
        }
        for (name, written) in &found.written {
            if let Some(mark) = written.decimal.filter(|_| is_open(name)) {
                remarks.push(format!(
                    "{name}: by now the table shows that {mark:?} stands before decimals, which is not followed until \
                     the mapping is stored again (`agency-node dataset map`)"
                ));
            }
        }
        remarks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Source;
    use tributary_job::spec::{LabelSpec, Transform};

    #[test]
    fn numbers_that_came_later_and_may_mean_something_else_are_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv");
        let look = |table: &str, mapping: &str| {
            std::fs::write(&path, table).unwrap();
            let records = Records::new(path.clone(), Source::File, Some(mapping)).unwrap();
            let amount = FeatureSpec::numeric("amount", 0.0, 9e3, Transform::Identity);
            let spec = DataSpec::new(LabelSpec::binary("kg", "1", "2"), vec![amount]);
            records.inspect(&spec).unwrap().unsettled
        };
        assert!(look("Amount;kg\n523;1\n", "").is_empty());
        let grown = "Amount;kg\n523;1\n1.234;2\n";
        let unclear = look(grown, "");
        let expected = "Amount: 1,234 or 1.234 may be thousands or decimals";
        assert!(unclear.len() == 1 && unclear[0].starts_with(expected), "{unclear:?}");
        assert!(unclear[0].ends_with("under [written.\"Amount\"] of the mapping"), "{unclear:?}");
        let shown = look("Amount;kg\n523;1\n1.234;2,5\n", "");
        assert!(shown.len() == 1 && shown[0].contains("`agency-node dataset map`"), "{shown:?}");
        for settled in [
            "[written.Amount]\ndecimal = \".\"",
            "[columns.amount]\nfrom = \"Amount\"\ndecimal = \",\"",
            "[columns.amount]\nfrom = \"kg\"",
        ] {
            assert!(look(grown, settled).is_empty(), "{settled}");
        }
    }
}
