//! The demographic groups between which fairness metrics are compared. Their columns, values and edges are public parts
//! of the job. Records that match no group belong to an extra group, "other".

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::DataSpec;
use crate::validation::{ErrorCollector, SpecError};

/// Maximum number of group columns.
const MAX_COLUMNS: usize = 8;

/// Maximum number of groups per column, excluding "other".
const MAX_GROUPS: usize = 16;

/// A sensitive attribute that defines groups, by `values` or by `edges`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupSpec {
    /// Source column. It need not be a feature.
    pub column: String,
    /// A list of 2 to 16 values of the column, each of which defines one group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
    /// For a numeric column, instead of `values`: 1 to 15 increasing boundaries between groups. `[40, 65]` gives the
    /// groups below 40, from 40 to below 65, and 65 or more.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<f64>,
}

impl GroupSpec {
    /// Returns the number of groups excluding "other". That number is also the index of the group "other".
    #[must_use]
    pub fn count(&self) -> usize {
        if self.edges.is_empty() { self.values.len() } else { self.edges.len() + 1 }
    }

    /// Returns the group names in order, without "other".
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let (Some(first), Some(last)) = (self.edges.first(), self.edges.last()) else {
            return self.values.clone();
        };
        let between = self.edges.iter().zip(self.edges.iter().skip(1));
        let between = between.map(|(from, to)| format!("{from} to {to}"));
        [format!("< {first}")]
            .into_iter()
            .chain(between)
            .chain([format!("{last} and more")])
            .collect()
    }

    /// Returns the index of the group that contains a number.
    #[must_use]
    pub fn group_for_number(&self, number: f64) -> u8 {
        let index = self.edges.iter().filter(|edge| number >= **edge).count();
        if number.is_nan() { self.count() as u8 } else { index as u8 }
    }

    fn validate(&self) -> Result<(), SpecError> {
        let refuse =
            |problem: &str| Err(SpecError::new(format!("data.groups.{}", self.column), problem));
        match (self.values.is_empty(), self.edges.is_empty()) {
            (false, true) => {
                let distinct: BTreeSet<&str> = self.values.iter().map(|v| v.trim()).collect();
                let is_valid = distinct.len() == self.values.len() && !distinct.contains("");
                if is_valid && (2..=MAX_GROUPS).contains(&distinct.len()) {
                    return Ok(());
                }
                refuse("needs between 2 and 16 distinct values, none of them empty")
            }
            (true, false) => {
                let is_increasing =
                    self.edges.iter().zip(self.edges.iter().skip(1)).all(|(a, b)| a < b);
                let is_valid = is_increasing && self.edges.iter().all(|edge| edge.is_finite());
                if is_valid && self.edges.len() < MAX_GROUPS {
                    return Ok(());
                }
                refuse("needs between 1 and 15 edges, finite and in ascending order")
            }
            _ => refuse("needs either values or edges"),
        }
    }
}

/// Validates each group definition, and checks that its column is listed once and is neither the label nor the person
/// column.
pub(super) fn check(data: &DataSpec) -> Result<(), SpecError> {
    let mut errors = ErrorCollector::default();
    errors.require(data.groups.len() <= MAX_COLUMNS, "data.groups", "may have at most 8 columns");
    let mut columns = BTreeSet::new();
    for groups in &data.groups {
        errors.check(groups.validate());
        let column = groups.column.as_str();
        let problem = if data.label.reads(column) {
            "is the label and cannot define groups"
        } else if data.person_column.as_deref() == Some(column) {
            "identifies persons and cannot define groups"
        } else if !columns.insert(column) {
            "is listed twice"
        } else {
            continue;
        };
        errors.report("data.groups", format!("{column} {problem}"));
    }
    errors.into_result()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::LabelSpec;

    fn values(values: &[&str]) -> GroupSpec {
        let values = values.iter().map(|value| (*value).to_owned()).collect();
        GroupSpec { column: "sex".into(), values, edges: Vec::new() }
    }

    fn edges(edges: &[f64]) -> GroupSpec {
        GroupSpec { column: "age".into(), values: Vec::new(), edges: edges.to_vec() }
    }

    #[test]
    fn every_number_maps_to_one_group() {
        let sex = values(&["female", "male"]);

        let age = edges(&[40.0, 65.5]);
        assert_eq!(age.names(), ["< 40", "40 to 65.5", "65.5 and more"]);
        let ages = [-1.0, 39.9, 40.0, 65.5, f64::INFINITY, f64::NAN];
        assert_eq!(ages.map(|cell| age.group_for_number(cell)), [0, 0, 1, 2, 2, 3]);
        assert_eq!((sex.count(), age.count()), (2, 3));
    }

    #[test]
    fn invalid_group_definitions_give_specific_errors() {
        let many: Vec<f64> = (0..16).map(f64::from).collect();
        let both = GroupSpec { edges: vec![1.0], ..values(&["a", "b"]) };
        for (groups, expected) in [
            (values(&["a"]), "between 2 and 16"),
            (values(&["a", " a"]), "distinct"),
            (values(&["a", ""]), "none of them empty"),
            (edges(&[2.0, 1.0]), "ascending"),
            (edges(&[1.0, f64::INFINITY]), "finite"),
            (edges(&many), "between 1 and 15"),
            (values(&[]), "either"),
            (both, "either"),
            (GroupSpec { column: "y".into(), ..values(&["a", "b"]) }, "y is the label"),
            (GroupSpec { column: "who".into(), ..values(&["a", "b"]) }, "identifies persons"),
        ] {
            let data = DataSpec {
                groups: vec![groups],
                person_column: Some("who".into()),
                ..DataSpec::new(LabelSpec::binary("y", "1", "0"), Vec::new())
            };
            let error = check(&data).unwrap_err().to_string();
            assert!(error.contains("data.groups") && error.contains(expected), "{error}");
        }
        let twice = vec![values(&["a", "b"]); 2];
        let data = DataSpec::new(LabelSpec::binary("y", "1", "0"), Vec::new());
        let error = check(&DataSpec { groups: twice, ..data.clone() }).unwrap_err().to_string();
        assert!(error.contains("sex is listed twice"), "{error}");
        assert!(check(&DataSpec { groups: vec![edges(&[40.0])], ..data }).is_ok());
    }
}
