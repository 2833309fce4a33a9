//! Assigns each row to a group for each sensitive attribute.
//!
//! A missing or unlisted value belongs to the group "other" and never invalidates the row.

use tributary_job::spec::GroupSpec;

use crate::source::names::push_unique_column;
use crate::source::{Number, Row};
use tributary_value::matching::ValueIndex;

/// The sensitive attribute columns of one table.
pub(crate) struct GroupColumns<'a>(Vec<GroupColumn<'a>>);

/// The column of one sensitive attribute.
pub(crate) struct GroupColumn<'a> {
    pub(crate) spec: &'a GroupSpec,
    /// The column's position in a row.
    pub(crate) at: usize,
    listed: ValueIndex,
}

impl<'a> GroupColumns<'a> {
    /// Resolves a job's sensitive attributes, appending their columns to `wanted`.
    pub(crate) fn new(groups: &'a [GroupSpec], wanted: &mut Vec<String>) -> Self {
        let column = |spec: &'a GroupSpec| {
            // A column that is also a feature is read only once.
            let at = push_unique_column(wanted, &spec.column);
            let values = (0..).zip(spec.values.iter().map(String::as_str));
            GroupColumn { spec, at, listed: ValueIndex::new(values) }
        };
        Self(groups.iter().map(column).collect())
    }

    /// Replaces `out` with the row's group index for each attribute. The index of "other" equals the number of groups
    /// that the job defines for that attribute.
    pub(crate) fn fill(&self, row: &Row, out: &mut Vec<u8>) {
        out.clear();
        let mut scratch = Vec::new();
        out.extend(self.0.iter().map(|column| column.group(row, &mut scratch)));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &GroupColumn<'a>> {
        self.0.iter()
    }
}

impl GroupColumn<'_> {
    fn group(&self, row: &Row, scratch: &mut Vec<u8>) -> u8 {
        let other = self.spec.count() as u8;
        if self.spec.edges.is_empty() {
            let found = self.listed.find(row.cell(self.at).text(scratch));
            return found.map_or(other, |index| index as u8);
        }
        match row.number(self.at) {
            Number::Finite(number) => self.spec.group_for_number(number),
            Number::Missing | Number::Invalid => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Dataset;
    use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Transform};

    fn spec() -> DataSpec {
        let groups = |column: &str, values: &[&str], edges: &[f64]| GroupSpec {
            column: column.into(),
            values: values.iter().map(|value| (*value).to_owned()).collect(),
            edges: edges.to_vec(),
        };
        let age = FeatureSpec::numeric("age", 0.0, 100.0, Transform::Identity);
        DataSpec {
            groups: vec![groups("sex", &["1", "2"], &[]), groups("age", &[], &[40.0, 65.0])],
            ..DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![age])
        }
    }

    #[test]
    fn group_cells_are_parsed_leniently_and_never_invalidate_a_row() {
        let text = "y,age,sex\n1,39.9,1\n0,4e1,2.0\n1,\"1,065.0\",02\n0,,x\n1,NA,\n0,65,\u{a0}1\n";
        let (data, skipped) = Dataset::read_tolerant(text.as_bytes(), &spec()).unwrap();
        let found: Vec<&[u8]> = (0..6).map(|row| data.groups(row)).collect();
        // Each pair is a row's sex group and age group. The group "other" has index 2 for sex and 3 for age.
        assert_eq!(found, [[0, 0], [1, 1], [1, 2], [2, 3], [2, 3], [0, 2]]);
        assert!(!skipped.any(), "{skipped:?}");
        // The strict reader also accepts these rows.
        assert_eq!(Dataset::read_csv(text.as_bytes(), &spec()).unwrap().len(), 6);
        let without_groups = Dataset::read_csv(text.as_bytes(), &spec().without_groups()).unwrap();
        assert!(without_groups.groups(5).is_empty());
    }

    #[test]
    fn missing_group_column_is_an_error() {
        let error = Dataset::read_tolerant(&b"y,age,sexe\n1,2,1\n"[..], &spec()).unwrap_err();
        assert_eq!(error.to_string(), "the header has no column \"sex\"; did you mean \"sexe\"?");
    }
}
