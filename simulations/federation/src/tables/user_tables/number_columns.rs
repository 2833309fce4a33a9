//! The columns whose formats of numbers and dates a local command detects.

use std::borrow::Cow;
use std::collections::BTreeSet;

use tributary_catalogue::{PICTURE, pixel_index};
use tributary_data::source::column_key;
use tributary_job::spec::{DataSpec, FeatureSpec, ImageShape};
use tributary_value::calendar::Moment;

/// The numeric columns of a job, or all columns if there is no job yet.
#[derive(Debug)]
pub struct NumberColumns {
    keys: Option<BTreeSet<String>>,
    /// The size in which the job reads a folder's pictures as arrays.
    pub(super) picture: Option<ImageShape>,
}

impl NumberColumns {
    /// Selects every column.
    pub fn every() -> Self {
        Self { keys: None, picture: None }
    }

    /// Selects no column.
    pub fn none() -> Self {
        Self { keys: Some(BTreeSet::new()), picture: None }
    }

    /// Selects the columns that a job reads as numbers or dates.
    pub fn from_spec(spec: &DataSpec) -> Self {
        let is_number = |feature: &&FeatureSpec| {
            (feature.has_numeric_cells() && !spec.class_names.contains_key(feature.name()))
                || lists_dates(feature)
        };
        let features = spec.features.iter().filter(is_number).flat_map(FeatureSpec::columns);
        // A fairness group column is numeric if its groups are defined by bin edges.
        let groups = spec.groups.iter().filter(|group| !group.edges.is_empty());
        let others = groups
            .map(|group| &group.column)
            .chain(spec.label.numeric_columns())
            .chain(&spec.dates);
        let all = features.chain(others.map(|column| Cow::Borrowed(column.as_str())));
        let picture = spec
            .features
            .iter()
            .find(|feature| feature.name() == PICTURE)
            .and_then(ImageShape::of_feature);
        Self { keys: Some(all.map(|column| column_key(&column)).collect()), picture }
    }

    /// Returns whether every column is selected, because there is no job yet.
    pub(super) fn is_every(&self) -> bool {
        self.keys.is_none()
    }

    /// Returns whether a job reads pictures from one column for each pixel.
    pub(super) fn has_pixels(&self) -> bool {
        self.keys.iter().flatten().any(|key| pixel_index(key).is_some())
    }

    /// Returns whether the column `name` is selected.
    pub(super) fn has(&self, name: &str) -> bool {
        self.keys.as_ref().is_none_or(|all| all.contains(&column_key(name)))
    }

    /// Returns the selected columns and `date` among those of a `header`, or `None` if every column is selected. Without a
    /// header, any of them may occur.
    pub(super) fn select(
        &self,
        header: Option<&[String]>,
        date: Option<&str>,
    ) -> Option<Vec<String>> {
        let mut keys = self.keys.clone()?;
        keys.extend(date.map(column_key));
        let Some(header) = header else { return Some(Vec::from_iter(keys)) };
        Some(header.iter().filter(|name| keys.contains(&column_key(name))).cloned().collect())
    }
}

/// Whether a category lists dates in the form to which other formats are converted.
fn lists_dates(feature: &FeatureSpec) -> bool {
    let is_date = |text: &String| Moment::parse(text).is_some_and(|date| date.to_string() == *text);
    matches!(feature, FeatureSpec::Category { values, .. } if values.iter().any(is_date))
}
