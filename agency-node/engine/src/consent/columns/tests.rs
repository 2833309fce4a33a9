//! Tests that every column that any kind of job selects is checked against the dataset card, however the job is
//! authorised.

use std::collections::BTreeSet;

use tributary_data::source::{Row, Table};
use tributary_data::{Assets, DataError, Dataset, query};
use tributary_dp::SecretRng;
use tributary_job::query::{Grid, Person};
use tributary_job::spec::{
    BoundsFrom, ChatFormat, DataSpec, FeatureSpec, GroupSpec, LabelSpec, TextSpec, TokenizerSpec,
    Transform,
};

use super::*;
use crate::fixtures::queries::{QUERY_JOB, card_for};
use crate::fixtures::{JOB, policy};

/// A table without rows that accepts any column name and records which ones are selected.
#[derive(Default)]
struct RecordingTable(BTreeSet<String>);

impl Table for RecordingTable {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.0.extend(columns.iter().cloned());
        Ok(())
    }

    fn next(&mut self, _row: &mut Row) -> Result<bool, DataError> {
        Ok(false)
    }

    fn names(&self) -> Option<Vec<String>> {
        None
    }
}

/// Returns jobs that together use every setting that can name a column. All fields of `DataSpec` and `TextSpec` are
/// listed explicitly, so the compiler requires a new field to be added here too.
fn jobs() -> Vec<JobSpec> {
    let groups = vec![GroupSpec {
        column: "sex".into(),
        values: vec!["f".into(), "m".into()],
        edges: Vec::new(),
    }];
    let table = DataSpec {
        label: LabelSpec::time_to_event("event", "1", "0", "days"),
        features: vec![
            FeatureSpec::numeric("age", 0.0, 110.0, Transform::Identity),
            FeatureSpec::Category { column: "ward".into(), values: vec!["heart".into()] },
            FeatureSpec::Block { prefix: "px".into(), count: 3, min: 0.0, max: 1.0 },
            FeatureSpec::numeric("month(admitted)", 1.0, 12.0, Transform::Identity),
        ],
        text: None,
        person_column: Some("patient".into()),
        max_records_per_person: None,
        max_windows_per_text: None,
        row_account: false,
        secret_split: false,
        canonical_split: None,
        key_column: None,
        refreshable: false,
        skip_missing_targets: false,
        text_marks: None,
        score_unlisted: false,
        arrays_as_pixels: false,
        class_names: BTreeMap::new(),
        optional_targets: Vec::new(),
        absent_targets: BTreeMap::new(),
        unoffered_targets: Vec::new(),
        balance_exposures: None,
        groups: groups.clone(),
        bounds_from: BoundsFrom::Public,
        dates: vec!["admitted".into()],
    };
    let text = DataSpec {
        label: LabelSpec::binary("topic", "a", "b"),
        features: Vec::new(),
        text: Some(TextSpec {
            column: "note".into(),
            context: 8,
            tokenizer: TokenizerSpec::Bytes,
            masked: false,
            prompt: None,
            end: None,
            pair: Some("reply".into()),
            conversation: None,
            tokenization: None,
            omit_first_separator: false,
            prefers_answer: false,
            prefix: None,
            pair_prefix: None,
        }),
        person_column: Some("patient".into()),
        max_records_per_person: None,
        max_windows_per_text: None,
        row_account: false,
        secret_split: false,
        canonical_split: None,
        key_column: None,
        refreshable: false,
        skip_missing_targets: false,
        text_marks: None,
        score_unlisted: false,
        arrays_as_pixels: false,
        class_names: BTreeMap::new(),
        optional_targets: Vec::new(),
        absent_targets: BTreeMap::new(),
        unoffered_targets: Vec::new(),
        balance_exposures: None,
        groups,
        bounds_from: BoundsFrom::Public,
        dates: Vec::new(),
    };
    let mut conversation =
        DataSpec { label: LabelSpec::next_token(), groups: Vec::new(), ..text.clone() };
    conversation.text = conversation.text.map(|text| TextSpec {
        prompt: Some("{question}".into()),
        conversation: Some(ChatFormat::default()),
        pair: None,
        ..text
    });
    let base_job = JobSpec::from_toml(JOB).unwrap();
    let mut query_job = JobSpec::from_toml(QUERY_JOB).unwrap();
    query_job.query.as_mut().unwrap().person =
        Some(Person { column: "patient".into(), records: 2 });
    let job = |data: DataSpec| JobSpec { data, ..base_job.clone() };
    vec![job(table), job(text), job(conversation), query_job]
}

#[test]
fn columns_read_lists_exactly_the_columns_that_readers_select() {
    for spec in jobs() {
        let mut table = RecordingTable::default();
        // An empty table may be an error, but the columns are selected before any row is read.
        match &spec.query {
            Some(query_spec) => {
                let mut rng = SecretRng::danger_deterministic([1; 32]);
                let grid = Grid::finest(1);
                drop(query::compute_sums(&mut table, query_spec, grid, &mut rng));
            }
            None => {
                drop(Dataset::read_table_tolerant(&mut table, &spec.data, &Assets::none()));
            }
        }
        let listed = spec.columns_read().into_iter().flat_map(|read| read.names());
        let listed: BTreeSet<String> = listed.map(|name| name.into_owned()).collect();
        assert!(
            listed.len() > 2 && table.0 == listed,
            "listed {listed:?}, but the reader selected {:?}",
            table.0
        );
    }
}

/// Like a table, a dataset card matches a column name regardless of letter case and trailing spaces.
#[test]
fn card_lookup_folds_column_names_like_table_lookup() {
    for spec in jobs() {
        let full_card = card_for(&spec);
        let rules = policy();
        assert!(unshown_columns(&rules, &spec, Some(&full_card)).is_empty());
        assert_eq!(unshown_columns(&rules, &spec, None).hidden, [""; 0]);
        for name in full_card.columns.keys() {
            let mut card = full_card.clone();
            let mut column = card.columns.remove(name).unwrap();
            let unpublished = unshown_columns(&rules, &spec, Some(&card));
            assert_eq!((unpublished.hidden.len(), unpublished.not_on_card.len()), (0, 1), "{name}");
            column.hidden = true;
            card.columns.insert(format!("{} ", name.to_uppercase()), column);
            let unpublished = unshown_columns(&rules, &spec, Some(&card));
            assert_eq!((unpublished.hidden.len(), unpublished.not_on_card.len()), (1, 0), "{name}");
            // A job may use the person column that the policy names, but only to identify persons.
            let mut policy_with_person_column = policy();
            policy_with_person_column.person_columns.insert("d".into(), name.clone());
            assert_eq!(
                unshown_columns(&policy_with_person_column, &spec, Some(&card)).is_empty(),
                name == "patient"
            );
        }
    }
}

#[test]
fn a_hidden_field_hides_its_list_and_what_is_derived_from_that() {
    let mut card = card_for(&jobs()[0]);
    let hidden = ColumnCard { hidden: true, ..ColumnCard::default() };
    card.columns.insert("turns.list.element.content".into(), hidden);
    let derived = DerivedColumns::from([("copy".to_owned(), vec!["turns".to_owned()])]);
    let card = with_derived_columns(Ok(Some(card)), Some(&derived)).unwrap().unwrap();
    assert!(card.columns["turns"].hidden && card.columns["copy"].hidden);
}
