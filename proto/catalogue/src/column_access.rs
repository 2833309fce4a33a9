//! Checks the columns that a job reads against a dataset card and a study (a data access request). Names are normalised
//! like table headers before comparison.

use std::collections::BTreeSet;

use serde::Serialize;
use tributary_value::matching::fold;

use super::column_names::ColumnNames;
use super::wide_column::pixel_index;
use super::{DatasetCard, Study};
use tributary_job::JobSpec;
use tributary_job::spec::PICTURE;
use tributary_job::spec::{ColumnRead, numbered, printable};

/// The columns of a job or a study that a dataset card hides or does not list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct UnpublishedColumns {
    /// Columns that the card marks as hidden.
    pub hidden: Vec<String>,
    /// Columns that the card does not list; all columns if there is no card.
    pub not_on_card: Vec<String>,
}

impl UnpublishedColumns {
    /// Finds a job's unpublished columns. `persons` is the dataset's person identifier column. A job may always use it
    /// to group records by person, because the identifiers are then never released.
    #[must_use]
    pub fn from_job(spec: &JobSpec, card: Option<&DatasetCard>, persons: Option<&str>) -> Self {
        Self::from_columns(&distinct_columns_read(spec, persons), card)
    }

    /// Finds the unpublished columns that a study names.
    #[must_use]
    pub fn from_study(study: &Study, card: Option<&DatasetCard>) -> Self {
        Self::from_columns(&study.named_columns(), card)
    }

    fn from_columns(columns: &[ColumnRead<'_>], card: Option<&DatasetCard>) -> Self {
        let card_columns = |hidden: bool| {
            let columns = card.iter().flat_map(|card| &card.columns);
            let matching = columns.filter(move |(_, column)| column.hidden == hidden);
            ColumnNames::new(matching.map(|(name, _)| name))
        };
        let (hidden, shown) = (card_columns(true), card_columns(false));
        let mut unpublished = Self::default();
        for read in columns {
            // If two names on a card match the same column, the column is hidden if the card hides either name.
            let list = if hidden.has_any_of(read) {
                &mut unpublished.hidden
            } else if shown.has_all_of(read) {
                continue;
            } else if other_form_of_pictures(read).is_some_and(|other| hidden.has_any_of(&other)) {
                &mut unpublished.hidden
            } else {
                &mut unpublished.not_on_card
            };
            list.push(shown_name(read));
        }
        unpublished
    }

    /// Whether the card lists every column of the job or study and hides none of them.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.hidden.is_empty() && self.not_on_card.is_empty()
    }
}

impl Study {
    /// Returns the columns that a job reads but the study does not name. For a study that names no columns, the result
    /// is empty. `persons` is as in [`UnpublishedColumns::from_job`].
    #[must_use]
    pub fn uncovered_columns(&self, spec: &JobSpec, persons: Option<&str>) -> Vec<String> {
        if self.columns.is_empty() {
            return Vec::new();
        }
        let names = ColumnNames::new(&self.columns);
        // A study's column name that ends in `*`, such as `px*`, covers that prefix with any numeric suffix.
        let wildcard_prefixes =
            self.named_columns().into_iter().filter_map(|named| Some(named.block()?.0));
        let wildcard_prefixes: BTreeSet<String> = wildcard_prefixes.collect();
        let matches_wildcard = |read: &ColumnRead<'_>| match read.block() {
            Some((name, _)) => wildcard_prefixes.contains(&name),
            None => numbered(&read.key()).any(|(name, _)| wildcard_prefixes.contains(name)),
        };
        let covers = |read: &ColumnRead<'_>| names.has_all_of(read) || matches_wildcard(read);
        let uncovered =
            distinct_columns_read(spec, persons).into_iter().filter(|read| !covers(read));
        uncovered.map(|read| shown_name(&read)).collect()
    }

    /// Returns the study's columns. `px*` matches the prefix followed by any number.
    fn named_columns(&self) -> Vec<ColumnRead<'_>> {
        self.columns.iter().map(|name| parse_column_pattern(name)).collect()
    }
}

/// A folder offers its pictures as one column and as one for each pixel, so a card that hides one form hides both.
fn other_form_of_pictures(read: &ColumnRead<'_>) -> Option<ColumnRead<'static>> {
    let first = fold(&read.names().next()?);
    if first == PICTURE {
        return Some(ColumnRead::numbered("p"));
    }
    pixel_index(&first).map(|_| ColumnRead::one(PICTURE))
}

fn parse_column_pattern(name: &str) -> ColumnRead<'_> {
    match name.strip_suffix('*') {
        Some(prefix) => ColumnRead::numbered(prefix),
        None => ColumnRead::one(name),
    }
}

/// Returns the distinct columns that a job reads, except the person identifier and the key. A node accepts only the key
/// that it has confirmed for that use.
fn distinct_columns_read<'a>(spec: &'a JobSpec, persons: Option<&str>) -> Vec<ColumnRead<'a>> {
    let persons = persons.map(fold);
    let is_person_column = |read: &ColumnRead<'_>| {
        read.is_person_id && persons.as_ref().is_some_and(|key| read.matches_key(key))
    };
    let mut seen = BTreeSet::new();
    let mut columns = spec.columns_read();
    columns.retain(|read| !read.is_key && !is_person_column(read) && seen.insert(*read));
    columns
}

/// Sanitises an untrusted column name for display in a terminal.
fn shown_name(read: &ColumnRead<'_>) -> String {
    printable(&read.to_string())
}

#[cfg(test)]
mod tests {
    use super::super::{RegistrationFacts, StudyRequester};
    use super::*;
    use tributary_job::spec::FeatureSpec;

    const JOB: &str = r#"
name = "toy"
description = "A small job for tests."
agencies = ["a", "b", "c"]
dataset = "d"
model = { family = "mlp", hidden = [4] }
training = { rounds = 10, learning_rate = 0.5 }
privacy = { mode = "record", epsilon = 2.0, delta = 1e-6, clip_norm = 1.0, sampling_rate = 0.1 }

[data]
label = { column = "y", positive = "1", negative = "0" }
features = [
    { kind = "numeric", column = "x", min = 0.0, max = 10.0 },
    { kind = "category", column = "k", values = ["p", "q"] },
]
"#;

    /// A study signed before `columns` existed keeps its hash, which agencies have approved.
    #[test]
    fn study_without_columns_keeps_its_canonical_json() {
        let text = r#"{"asked":{"by":"researcher/ada","on":"2026-01-01"},"commercial":false,"dataset":"d","epsilon":1.0,"operations":["training"],"purpose":"p","research":"general","title":"t","until":"2999-01-01"}"#;
        let study = Study::from_canonical(text).unwrap();
        assert_eq!((study.to_canonical().unwrap().as_str(), study.columns.len()), (text, 0));
    }

    #[test]
    fn a_study_covers_the_columns_that_it_names() {
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        let columns: Vec<String> = spec.columns_read().iter().map(ToString::to_string).collect();
        let file = "title = \"t\"\npurpose = \"p\"\ndataset = \"d\"\nepsilon = 1.0\nuntil = \"2999-01-01\"\n";
        let requester = StudyRequester { by: "researcher/ada".into(), on: "2026-01-01".into() };
        let study = |columns: &[String]| {
            let text = format!("{file}columns = {columns:?}\n");
            Study::from_toml(&text, requester.clone()).unwrap()
        };
        assert_eq!(
            study(&[]).uncovered_columns(&spec, None),
            [""; 0],
            "a study without columns defers to the dataset card"
        );
        let uppercase_names: Vec<String> = columns.iter().map(|name| name.to_uppercase()).collect();
        assert_eq!(study(&uppercase_names).uncovered_columns(&spec, None), [""; 0]);
        assert_eq!(study(&uppercase_names[1..]).uncovered_columns(&spec, None), columns[..1]);
        let block = FeatureSpec::Block { prefix: "Px".into(), count: 784, min: 0.0, max: 1.0 };
        spec.data.features.push(block);
        assert_eq!(study(&uppercase_names).uncovered_columns(&spec, None), ["Px0 to Px783"]);
        // A study that names a single column called "Px0 to Px783" does not thereby cover the numbered columns, which
        // are displayed under the same name.
        let block = spec.data.features.pop().unwrap();
        let decoy =
            FeatureSpec::Category { column: "Px0 to Px783".into(), values: vec!["a".into()] };
        spec.data.features.extend([decoy, block]);
        let named = [uppercase_names.clone(), vec!["px0 to px783".to_owned()]].concat();
        assert_eq!(study(&named).uncovered_columns(&spec, None), ["Px0 to Px783"]);
        let block = spec.data.features.pop().unwrap();
        spec.data.features.pop();
        spec.data.features.push(block);
        for (pattern, covers) in [("px*", true), ("p*", false), ("px0", false), ("*", false)] {
            let named = [uppercase_names.clone(), vec![pattern.to_owned()]].concat();
            assert_eq!(
                study(&named).uncovered_columns(&spec, None).is_empty(),
                covers,
                "{pattern}"
            );
        }
    }

    #[test]
    fn hiding_one_form_of_pictures_hides_the_other() {
        for (hidden, read, is_hidden) in
            [("p0", "picture", true), ("picture", "p7", true), ("picture", "q7", false)]
        {
            let text = format!(
                "title = 't'\ndescription = 'd'\ncontact = {{ name = 'n', email = 'a@b.example' }}\n\
                 terms.permission = 'GRU'\ncolumns.{hidden}.hidden = true"
            );
            let [agency, dataset, unit, date] =
                ["a", "d", "record", "2026-01-01"].map(str::to_owned);
            let facts = RegistrationFacts { agency, dataset, records: 1, unit, version: 1, date };
            let sample = DatasetCard::from_toml(&text, facts).unwrap();
            let found = UnpublishedColumns::from_columns(&[ColumnRead::one(read)], Some(&sample));
            assert_eq!(found.hidden == [read], is_hidden, "{read}");
        }
    }

    /// A quadratic comparison would take hours here.
    #[test]
    fn column_matching_scales_to_very_many_columns() {
        let column_count = 100_000;
        let name = |index: usize| format!("{} {index} of these", "a long name ".repeat(5));
        let columns: Vec<String> = (0..column_count).map(name).chain(["px*".to_owned()]).collect();
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        let read = |index: usize| FeatureSpec::Category { column: name(index), values: Vec::new() };
        spec.data.features = (0..=column_count).map(read).collect();
        let block = |count: usize| FeatureSpec::Block {
            prefix: "px".into(),
            count: count as u32,
            min: 0.0,
            max: 1.0,
        };
        spec.data.features.extend((1..column_count).map(block));
        let text = r#"{"asked":{"by":"researcher/ada","on":"2026-01-01"},"commercial":false,"dataset":"d","epsilon":1.0,"operations":["training"],"purpose":"p","research":"general","title":"t","until":"2999-01-01"}"#;
        let study = Study { columns, ..Study::from_canonical(text).unwrap() };
        // The study covers every column except the last categorical feature and the label.
        let label = spec.data.label.column.clone();
        assert_eq!(study.uncovered_columns(&spec, None), [name(column_count), label]);
    }
}
