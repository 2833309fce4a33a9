//! Chooses the settings that a job file omits (its "open" settings), at submission, from the agencies' declared record
//! counts.
//!
//! The result has explicit values, so a client and an aggregator of different versions agree on them.

use std::collections::BTreeMap;

use tributary_job::spec::PLACEHOLDER_RECORDS;
use tributary_job::{JobSpec, WrittenJob};
use tributary_messages::{Diagnostic, note, warning};

/// An agency, one of its datasets, and the declared record count of that dataset.
pub type DeclaredCount = (String, String, u64);

/// Maximum length of a list of agencies in a note. The protocol truncates a whole note to 256 characters.
const MAX_LIST_CHARS: usize = 80;

/// Joins as many names as fit into a note, at least one, and appends the number of omitted names.
pub fn short_list(names: &[&str]) -> String {
    let mut chars = 0;
    let fits = |name: &&&str| {
        chars += name.len() + 2;
        chars <= MAX_LIST_CHARS
    };
    let count = names.iter().take_while(fits).count().max(1).min(names.len());
    let (shown, others) = names.split_at(count);
    match others.len() {
        0 => shown.join(", "),
        omitted_count => format!("{} and {omitted_count} more", shown.join(", ")),
    }
}

/// Returns the resolved job, and notes for the submitter.
pub fn choose_defaults(
    written: &WrittenJob,
    offered: impl IntoIterator<Item = DeclaredCount>,
) -> (JobSpec, Vec<Diagnostic>) {
    let (declared, assumption_note) = declared_records(written, offered);
    let spec = written.resolve(&declared);
    let mut notes = Vec::new();
    if let Some(chosen) = written.describe_defaults(&spec) {
        notes.extend(assumption_note);
        notes.push(note!("defaults_chosen", "{chosen}"));
    }
    notes.extend(
        written
            .describe_ignored_settings(&spec)
            .into_iter()
            .map(|text| warning!("setting_ignored", "{text}")),
    );
    (spec, notes)
}

/// Returns the records of each of the job's agencies, and a note if some of these counts are assumed.
pub fn declared_records(
    spec: &WrittenJob,
    offered: impl IntoIterator<Item = DeclaredCount>,
) -> (Vec<u64>, Option<Diagnostic>) {
    let counts = offered.into_iter().filter(|(_, dataset, _)| *dataset == spec.dataset);
    let counts: BTreeMap<String, u64> =
        counts.map(|(agency, _, records)| (agency, records)).collect();
    let known_counts: Vec<u64> =
        spec.agencies.iter().filter_map(|name| counts.get(name).copied()).collect();
    let sum = known_counts.iter().fold(0u64, |sum, records| sum.saturating_add(*records));
    let mean_records = sum.checked_div(known_counts.len() as u64).unwrap_or(PLACEHOLDER_RECORDS);
    let declared_records: Vec<u64> = spec
        .agencies
        .iter()
        .map(|name| counts.get(name).copied().unwrap_or(mean_records))
        .collect();
    let agencies_without_count: Vec<&str> = spec
        .agencies
        .iter()
        .filter(|name| !counts.contains_key(*name))
        .map(String::as_str)
        .collect();
    let assumption_note = (!agencies_without_count.is_empty()).then(|| {
        note!(
            "records_assumed",
            "{} {} not offered {:?} yet: {mean_records} records each are assumed for the settings that the job omits",
            short_list(&agencies_without_count),
            if agencies_without_count.len() == 1 { "has" } else { "have" },
            spec.dataset
        )
    });
    (declared_records, assumption_note)
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");

    fn job_without_training_section() -> WrittenJob {
        let (before, rest) = JOB.split_once("[training]").unwrap();
        let (_, after) = rest.split_once("[privacy]").unwrap();
        WrittenJob::from_toml(&format!("{before}[privacy]{after}")).unwrap()
    }

    #[test]
    fn defaults_use_the_datasets_counts_and_assume_missing_ones() {
        let spec = job_without_training_section();
        let (dataset, agencies) = (spec.dataset.clone(), spec.agencies.clone());
        let offer =
            |agency: &String, dataset: &str, records| (agency.clone(), dataset.to_owned(), records);
        let choose = |offered: Vec<DeclaredCount>| {
            let (job, notes) = choose_defaults(&spec, offered);
            (job, tributary_messages::to_lines(&notes).join("\n"))
        };
        let offers_from_all =
            |records| agencies.iter().map(|a| offer(a, &dataset, records)).collect::<Vec<_>>();
        let (small_data_job, notes) = choose(offers_from_all(200));
        assert!(notes.contains("rounds = ") && !notes.contains("assumed"), "{notes}");
        assert_eq!(small_data_job, spec.resolve(&[200; 5]));
        // If only one agency has declared a count, that count is assumed for the others. Counts of other datasets are
        // ignored.
        let (single_offer_job, notes) = choose(vec![offer(&agencies[0], &dataset, 200)]);
        assert!(notes.contains("200 records each are assumed"), "{notes}");
        assert_eq!(single_offer_job, small_data_job);
        let (no_offer_job, notes) = choose(vec![offer(&agencies[0], "other", 200)]);
        assert!(notes.contains("10000 records each are assumed"), "{notes}");
        assert_eq!(no_offer_job, spec.resolve(&[PLACEHOLDER_RECORDS; 5]));
        assert_ne!(no_offer_job, small_data_job);
    }

    #[test]
    fn fully_specified_job_is_unchanged() {
        let saved = JobSpec::from_toml(JOB).unwrap().to_full_toml().unwrap();
        let (spec, notes) = choose_defaults(&WrittenJob::from_toml(&saved).unwrap(), []);
        assert!(notes.is_empty());
        assert_eq!(spec, JobSpec::from_toml(JOB).unwrap());
    }
}
