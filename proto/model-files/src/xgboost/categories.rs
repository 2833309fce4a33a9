//! The names of category values, by which XGBoost recodes the categorical columns of a data frame.
//!
//! XGBoost 3.2 slices the UTF-8 bytes of a pandas column's categories at offsets that it has counted in characters, so
//! it misreads every value from the first non-ASCII one on. The exported model file therefore lists the misread
//! spellings too, as aliases that take the same branch at every split. The aliases are computed for a pandas column
//! whose categories are exactly the job's values, in the job's order.

use std::collections::HashMap;

use serde_json::{Value, json};

use super::column::Column;

/// The category names that the file stores, for all columns.
pub(super) struct Categories {
    /// For each column, the category names in order of their XGBoost codes, each with the index of the job's value that
    /// it represents.
    columns: Vec<Vec<(Vec<u8>, usize)>>,
    /// False if a misread spelling would denote two values. Then no names are stored, and XGBoost uses the data frame's
    /// category codes without recoding them.
    is_stored: bool,
}

impl Categories {
    pub(super) fn new(columns: &[Column]) -> Self {
        let aliased: Option<Vec<_>> = columns.iter().map(|c| with_aliases(&c.values)).collect();
        let is_stored = aliased.is_some();
        let plain = || columns.iter().map(|column| names(&column.values)).collect();
        Self { columns: aliased.unwrap_or_else(plain), is_stored }
    }

    /// Returns, in ascending order, the XGBoost codes of a column's values for which `is_listed` holds. `is_listed`
    /// receives a value's index in the job's list of values.
    pub(super) fn codes(&self, column: usize, is_listed: impl Fn(usize) -> bool) -> Vec<usize> {
        let names = self.columns.get(column).into_iter().flatten().enumerate();
        names.filter(|(_, (_, value))| is_listed(*value)).map(|(code, _)| code).collect()
    }

    /// The model's `cats` object.
    pub(super) fn to_json(&self) -> Value {
        if !self.is_stored {
            return json!({ "enc": [], "feature_segments": [], "sorted_idx": [] });
        }
        let (mut segments, mut encoders, mut sorted) = (vec![0], Vec::new(), Vec::new());
        for names in &self.columns {
            let mut offsets = if names.is_empty() { Vec::new() } else { vec![0] };
            let mut bytes: Vec<i8> = Vec::new();
            for (name, _) in names {
                bytes.extend(name.iter().map(|byte| *byte as i8));
                offsets.push(bytes.len());
            }
            let mut order: Vec<usize> = (0..names.len()).collect();
            // XGBoost looks up category names in this sorted order, and compares their bytes as signed numbers.
            order.sort_by_key(|code| &bytes[offsets[*code]..offsets[code + 1]]);
            sorted.extend(order);
            segments.push(sorted.len());
            encoders.push(json!({ "offsets": offsets, "values": bytes }));
        }
        json!({ "enc": encoders, "feature_segments": segments, "sorted_idx": sorted })
    }
}

fn names(values: &[String]) -> Vec<(Vec<u8>, usize)> {
    values.iter().map(|value| value.as_bytes().to_vec()).zip(0..).collect()
}

/// The values followed by their misread spellings; `None` if one spelling would denote two values.
fn with_aliases(values: &[String]) -> Option<Vec<(Vec<u8>, usize)>> {
    let mut names = names(values);
    let mut value_by_name: HashMap<Vec<u8>, usize> = names.iter().cloned().collect();
    let joined = values.concat();
    let mut rest = joined.as_bytes();
    for (index, value) in values.iter().enumerate() {
        let (alias, remaining) = rest.split_at_checked(value.chars().count())?;
        rest = remaining;
        match value_by_name.insert(alias.to_vec(), index) {
            None => names.push((alias.to_vec(), index)),
            Some(existing_index) if existing_index == index => {}
            Some(_) => return None,
        }
    }
    Some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn aliased(values: &[&str]) -> Option<Vec<(Vec<u8>, usize)>> {
        with_aliases(&values.iter().map(|value| (*value).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn misread_spellings_are_aliases_unless_they_are_ambiguous() {
        assert_eq!(aliased(&["a", "b"]).unwrap().len(), 2);
        let counties = aliased(&["Bernalillo", "Doña Ana", "Otero"]).unwrap();
        assert_eq!(counties[3..], [("Doña An".into(), 1), ("aOter".into(), 2)]);
        // `é` takes two bytes, so `B` would be misread as `A`, which is another value.
        assert_eq!(aliased(&["é", "A", "B"]), None);
    }
}
