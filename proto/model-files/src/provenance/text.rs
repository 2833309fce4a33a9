//! Renders a lineage for terminals and web pages.
//!
//! Dataset cards and lineage files are untrusted. Their text is sanitised here so that it cannot insert a line break,
//! control the terminal or pose as two list items.

use std::collections::BTreeSet;
use std::fmt;
use std::iter::once;

use tributary_catalogue::UseTerm;
use tributary_job::source::ApprovalKind;
use tributary_job::spec::printable;
use tributary_render::{Section, Table, format_sections};

use super::lineage::{DatasetUse, Lineage};

/// Maximum number of agencies named in a sentence; the table has the full list.
const MAX_NAMED_AGENCIES: usize = 5;

impl Lineage {
    /// Returns one section of datasets per job: first this job, and then each earlier job that its weights come from.
    #[must_use]
    pub fn sections(&self) -> Vec<Section> {
        let section = |(index, (job, predecessors)): (usize, (&Self, &[Self]))| {
            let title =
                if index == 0 { "Data lineage" } else { "Data lineage of the preceding job" };
            let rounds = if job.rounds == 1 { "round" } else { "rounds" };
            let terms = job.describe_terms(predecessors).into_iter().map(|line| ("terms", line));
            let facts = [
                ("job", format!("{}, {} {rounds}", job.job, job.rounds)),
                ("hash", job.job_hash.clone()),
            ];
            let bases = job.base_jobs.iter().map(|hash| {
                let is_known = predecessors.iter().any(|job| job.job_hash == *hash);
                let gap =
                    if is_known { "" } else { ", whose datasets and terms are not known here" };
                ("base", format!("the model of job {}{gap}", printable(hash)))
            });
            let section = Section::new(title).facts(facts.into_iter().chain(bases).chain(terms));
            section.table(job.table()).warn(job.withdrawal_warning())
        };
        self.jobs_with_predecessors().enumerate().map(section).collect()
    }

    /// Returns a warning if withdrawn data contributed to the job's result.
    fn withdrawal_warning(&self) -> Option<String> {
        let has_withdrawal =
            self.datasets.iter().any(|used| used.rounds > 0 && used.withdrawn.is_some());
        let (result_noun, remedy) = if self.is_question {
            ("answer", "run the query again")
        } else {
            ("model", "retrain it")
        };
        has_withdrawal.then(|| {
            format!(
                "Withdrawn data are no longer used, but they contributed to this \
                {result_noun}. To exclude them, {remedy}."
            )
        })
    }

    /// Describes the datasets' terms of use and markings (labels for handling restrictions, such as `CUI//SP-PRVCY`).
    /// Each is followed by the agencies that impose it, unless all datasets with known terms have it. `predecessors` is
    /// this job's list of earlier jobs, as returned by [`Self::jobs_with_predecessors`].
    fn describe_terms(&self, predecessors: &[Self]) -> Vec<String> {
        let uses = once(self).chain(predecessors).flat_map(|job| &job.datasets);
        let uses = uses.filter(|used| used.rounds > 0);
        // `together` is set on an entry that merges all datasets of a job that forbids naming agencies.
        let (without_card, with_terms): (Vec<&DatasetUse>, Vec<&DatasetUse>) =
            uses.partition(|used| used.card.is_none() && used.together.is_none());
        let agency_note = |applies_to: &dyn Fn(&DatasetUse) -> bool| {
            let agencies = with_terms.iter().filter(|used| applies_to(used));
            let agencies: Vec<&str> = agencies.map(|used| used.agency.as_str()).collect();
            if agencies.len() == with_terms.len() {
                String::new()
            } else {
                format!(" (from {})", join_names(&agencies))
            }
        };
        let mut parts: Vec<String> = Vec::new();
        for UseTerm { code, words, .. } in self.terms.uses() {
            let detail = code.split_once(':').map_or("", |(_, detail)| detail);
            let words = if is_plain(detail) { printable(&words) } else { quoted(&words) };
            parts.push(words + &agency_note(&|used| used.codes().contains(&code.as_str())));
        }
        let markings: BTreeSet<&str> = with_terms.iter().flat_map(|used| used.markings()).collect();
        for marking in markings {
            let text = if is_plain(marking) { printable(marking) } else { quoted(marking) };
            parts.push(text + &agency_note(&|used| used.markings().contains(&marking)));
        }
        let mut lines = Vec::new();
        if !parts.is_empty() {
            lines.push(parts.join("; "));
        }
        let without_card: Vec<&str> =
            without_card.iter().map(|used| used.agency.as_str()).collect();
        if !without_card.is_empty() {
            lines.push(format!("unknown for {}: no dataset card", join_names(&without_card)));
        }
        let mut together = with_terms.iter().filter_map(|used| used.together.as_ref());
        if together.any(|merged| merged.without_card > 0) {
            lines.push("incomplete: some datasets have no card".to_owned());
        }
        lines
    }

    fn table(&self) -> Table {
        let usage = if self.is_question { "in the answer" } else { "in the model" };
        let headings = ["dataset", "card", "version", usage, "approval"];
        let rows = self.datasets.iter().map(|used| used.row(self.rounds));
        Table::new_text(format!("Datasets of the job {}", self.job), headings).rows(rows)
    }
}

/// Formats the lineage for a terminal.
impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_sections(&self.sections()))
    }
}

impl DatasetUse {
    fn row(&self, rounds: u32) -> [String; 5] {
        let version = match &self.versions[..] {
            [] => "-".to_owned(),
            [only] => short_hash(only),
            [.., last] => format!("{} and {} more", short_hash(last), self.versions.len() - 1),
        };
        let usage = match self.rounds {
            0 => "no".to_owned(),
            count => format!("{count} of {rounds} rounds"),
        };
        let name = match &self.together {
            Some(merged) => format!("{} agencies", merged.agencies),
            None => self.name(),
        };
        [
            name,
            self.card_hash.as_deref().map_or_else(|| "-".to_owned(), short_hash),
            version,
            usage,
            self.describe_approval(),
        ]
    }

    fn describe_approval(&self) -> String {
        let study = self.study.as_deref().unwrap_or_default();
        let mut text = match self.approval {
            Some(ApprovalKind::Policy) => "the agency's policy".to_owned(),
            Some(ApprovalKind::Steward) => "a steward".to_owned(),
            Some(ApprovalKind::Study) if study.is_empty() => "a later study".to_owned(),
            Some(ApprovalKind::Study) => format!("study {}", short_hash(study)),
            None if self.together.is_some() => {
                "withheld: the job does not permit naming agencies".to_owned()
            }
            // The node ran software that predates source statements, or its source statement was omitted.
            None => "not reported".to_owned(),
        };
        if let Some(day) = self.until.as_deref().map(|until| until.get(..10).unwrap_or(until)) {
            text += &format!(", until {day}");
        }
        if let Some(day) = &self.withdrawn {
            let extent = if self.together.is_some() { "partly " } else { "" };
            text += &format!("; {extent}withdrawn on {day}");
        }
        text
    }
}

/// Abbreviates a hash to eight characters.
fn short_hash(hash: &str) -> String {
    hash.chars().take(8).collect()
}

/// Joins distinct names, abbreviating a long list.
fn join_names(names: &[&str]) -> String {
    let mut distinct: Vec<&str> = Vec::new();
    for name in names {
        if !distinct.contains(name) {
            distinct.push(name);
        }
    }
    let more = distinct.len().saturating_sub(MAX_NAMED_AGENCIES);
    distinct.truncate(MAX_NAMED_AGENCIES);
    let names = distinct.join(", ");
    if more == 0 { names } else { format!("{names} and {more} more") }
}

/// Whether a text is free of list separators and so needs no quotes.
fn is_plain(text: &str) -> bool {
    !text.contains([';', '(', ')', '"'])
}

fn quoted(text: &str) -> String {
    format!("{:?}", printable(text))
}
