//! Finds the problems of a dataset's SQL statement: other settings than the database's, and a key that has been edited.

use std::collections::BTreeSet;
use std::path::Path;

use tributary_data::mapping::SqlSettings;
use tributary_job::Job;

use super::inputs::Inputs;
use super::problem::{EDITED_KEY, Effect, Fix, Problem};
use super::source::{describe_mapping_edit, is_database};
use crate::datasets::records::postgres;
use crate::datasets::split_origin;
use crate::state::storage::{DatasetRow, Storage, StorageError};

/// Compares a dataset's settings with those of its database. The pass reports a database that cannot be reached.
pub(super) fn find(row: &DatasetRow) -> Vec<Problem> {
    let Some(records) = row.records().ok().filter(|_| is_database(row)) else { return Vec::new() };
    let Ok(defaults) = postgres::default_settings(Path::new(&row.path)) else { return Vec::new() };
    // What the agency has stated is intended.
    let expected = records.mapping().stated_sql_settings().or(&defaults);
    compare(&row.name, &records.mapping().sql_settings(), &expected)
}

/// Finds the running and offered jobs that wait because of an edited key. It contacts no database.
pub(super) async fn find_edited_keys(
    inputs: &Inputs,
    storage: &Storage,
) -> Result<Vec<Problem>, StorageError> {
    if !inputs.datasets.iter().any(is_database) {
        return Ok(Vec::new());
    }
    let running = storage.open_jobs().await?.into_iter().map(|job| job.manifest);
    let offered = storage.requests().await?.into_iter().filter(|request| request.outcome.is_none());
    let manifests = running.chain(offered.map(|request| request.manifest));
    let jobs = Vec::from_iter(manifests.filter_map(|text| Job::from_canonical(&text).ok()));
    let rows = inputs.datasets.iter().filter(|row| is_database(row));
    Ok(rows.filter_map(|row| find_edited_key(inputs, row, &jobs)).collect())
}

fn find_edited_key(inputs: &Inputs, row: &DatasetRow, jobs: &[Job]) -> Option<Problem> {
    let (name, card) = (&row.name, inputs.card(&row.name)?);
    // The pass reports a connection file that cannot be read.
    postgres::Config::load(Path::new(&row.path)).ok()?;
    let key = card.key?;
    let origin = split_origin::find(inputs.dir.path(), row, &inputs.salt, &key);
    let is_other = |named: &str| {
        named.split_once(':').is_some_and(|(confirmation, charged)| {
            confirmation == card.key_confirmation && !origin.matches(charged)
        })
    };
    let waits = |job: &&Job| {
        job.spec().data.key_column.as_ref() == Some(&key)
            && inputs.ledger.splits_relied_on(job).into_iter().any(is_other)
    };
    let waiting = jobs.iter().filter(waits).map(|job| job.manifest().identifier());
    let waiting = Vec::from_iter(BTreeSet::from_iter(waiting)).join(", ");
    (!waiting.is_empty()).then(|| {
        let message = format!(
            "the SQL that gives its key {key} has been edited since training began, so other records may be held out, and these jobs \
             wait: {waiting}"
        );
        let remedy = format!(
            "Restore the earlier statement in {}, or ask the jobs' submitters to cancel them and train a new model",
            row.path
        );
        Problem::new(EDITED_KEY, name, Effect::Unreadable, message, remedy)
    })
}

fn compare(name: &str, used: &SqlSettings, expected: &SqlSettings) -> Vec<Problem> {
    let settings = [
        ("database_time_zone", "time zone", "timezone"),
        ("database_date_order", "date order", "date_order"),
    ];
    let values = used.values().into_iter().zip(expected.values());
    let differing = settings.into_iter().zip(values).filter(|(_, (used, own))| used != own);
    let problems = differing.map(|((code, noun, key), (used, own))| {
        let message = format!(
            "its SQL statement is evaluated with the {noun} {used}, but the database uses {own}, so dates and hours may differ from \
             those in psql"
        );
        let remedy = format!(
            "Under [database] in the mapping, write {key} = \"{own}\" to adopt it, or {key} = \"{used}\" to keep the present values: {}",
            describe_mapping_edit(name)
        );
        Problem::new(code, name, Effect::Attention, message, remedy).with_fix(Fix::EditMapping)
    });
    problems.collect()
}
