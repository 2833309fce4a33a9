//! A query's answer, computed from its evidence (the job's manifest, signed log and sums). The answer is trusted only
//! because of the round certificate, in which a quorum of nodes signed the result.
//!
//! This module reads evidence files, and must not depend on how the files were obtained or on which code calls it.

use std::path::Path;

use anyhow::{Context, ensure};
use tributary_analysis_client::{Outcome, Report, doubt_question};
use tributary_catalogue::DatasetCard;
use tributary_drafting::columns::Columns;
use tributary_evidence::RunDir;
use tributary_evidence::replay::Replay;
use tributary_job::JobSpec;
use tributary_job::query::Answer;
use tributary_secagg::VerifyingKey;
use tributary_sql::Cost;

use super::columns::{changed_reading_doubts, merge, merge_cards};
use super::{Coverage, card_warnings, is_manifest_of};
use crate::catalogue::Entry;
use crate::catalogue::job_cards::cards_of_job;
use crate::models::transfer::file_receiver::FileReceiver;
use crate::planning::selection::OmittedAgency;

/// An answer with the verified evidence behind it.
pub struct VerifiedAnswer {
    /// The job's identifier.
    pub job: String,
    /// The result.
    pub content: AnswerContent,
    replay: Replay,
    /// The cards with which the agencies read their tables.
    cards: Vec<DatasetCard>,
}

/// The published result of a query or analysis.
pub enum AnswerContent {
    /// The answer to an SQL query.
    Table(Box<Answer>),
    /// The sums of a statistical analysis.
    Analysis(Box<Outcome>),
}

impl VerifiedAnswer {
    /// Verifies the evidence in a folder and computes the job's answer. `key` is the aggregator's public signing key.
    ///
    /// # Errors
    /// If verification fails or the job has no answer.
    pub fn read(evidence: &Path, job: &str, key: &VerifyingKey) -> anyhow::Result<Self> {
        let run = RunDir::new(evidence);
        let replay = Replay::verify(&run)?;
        ensure!(
            replay.job.roster().aggregator == *key,
            "{job}: its evidence is signed with a key other than this aggregator's"
        );
        ensure!(
            is_manifest_of(replay.job.manifest(), job),
            "{job}: this is the evidence of another job. The aggregator may be faulty or dishonest, so tell the agencies"
        );
        ensure!(
            !replay.job.manifest().is_simulated(),
            "{job}: its evidence is marked as a simulation. The aggregator may be faulty or dishonest, so tell the agencies"
        );
        let content = match Outcome::from_job(&replay.job, &replay.state) {
            Some(outcome) => Some(AnswerContent::Analysis(Box::new(outcome))),
            None => replay.answer(&run)?.map(|answer| AnswerContent::Table(Box::new(answer))),
        };
        let content = content.with_context(|| format!("{job} has no answer"))?;
        // The figures do not depend on the cards, which serve for warnings and doubts.
        let sources = tributary_evidence::sources(&run, &replay).unwrap_or_default();
        let cards = sources
            .iter()
            .filter_map(|source| DatasetCard::from_canonical(source.card.as_ref()?).ok());
        Ok(Self { job: job.to_owned(), content, cards: cards.collect(), replay })
    }

    /// Returns the warnings about the queried columns: where the cards in the catalogue disagree, and where they now read
    /// cells differently than they did for this answer.
    pub fn warnings(&self, catalogue: &[Entry]) -> Vec<String> {
        let mut warnings = card_warnings(self.spec(), catalogue);
        warnings.extend(changed_reading_doubts(self.spec(), &self.cards, catalogue));
        if let AnswerContent::Table(answer) = &self.content {
            warnings.extend(answer.warnings());
        }
        warnings
    }

    /// Returns the reasons for which the answer to an SQL query is withheld. Those of an analysis are in [`Self::judge`].
    pub fn doubt_answer(&self, answer: &Answer, catalogue: &[Entry]) -> Vec<String> {
        let (spec, columns) = (self.spec(), self.columns(catalogue));
        let mut doubts = changed_reading_doubts(spec, &self.cards, catalogue);
        if let Some(query) = &spec.query {
            doubts.extend(doubt_question(query, &columns));
            doubts.extend(answer.doubts(query, columns.rows_per_person));
        }
        doubts
    }

    /// Completes the report of this job's analysis with its derived variables, and with the reasons for which it is withheld.
    pub fn judge(&self, mut report: Report, outcome: &Outcome, catalogue: &[Entry]) -> Report {
        let spec = self.spec();
        report.doubts.extend(changed_reading_doubts(spec, &self.cards, catalogue));
        let Some(query) = &spec.query else { return report };
        report.with_derived(query).judged(query, outcome, &self.columns(catalogue))
    }

    /// Returns the columns as the cards in the evidence describe them, because a card that was corrected since does not correct
    /// the answer. The catalogue serves if the evidence has no cards.
    fn columns(&self, catalogue: &[Entry]) -> Columns {
        if self.cards.is_empty() {
            merge_cards(&cards_of_job(self.spec(), catalogue))
        } else {
            merge(&Vec::from_iter(&self.cards))
        }
    }

    /// Returns the warning about an analysis' default event, for a reader who did not type its formula.
    pub fn default_event_warning(&self, catalogue: &[Entry]) -> Option<String> {
        let AnswerContent::Analysis(outcome) = &self.content else { return None };
        outcome.default_event_warning(&self.columns(catalogue))
    }

    /// Like [`Self::read`], for evidence that arrives as a stream. The files are saved in a temporary folder for
    /// verification.
    ///
    /// # Errors
    /// If the transfer fails, or as [`Self::read`].
    pub async fn receive(
        evidence: FileReceiver,
        job: &str,
        key: &VerifyingKey,
    ) -> anyhow::Result<Self> {
        let folder =
            tempfile::tempdir().context("cannot create a temporary folder for the evidence")?;
        evidence.save_evidence(folder.path()).await?;
        Self::read(folder.path(), job, key).map_err(|error| {
            // Remove the temporary folder's path from the error, because the folder no longer exists when the user
            // reads the message.
            let folder_prefix = format!("{}/", folder.path().display());
            anyhow::Error::msg(format!("{error:#}").replace(&folder_prefix, ""))
        })
    }

    /// Returns the job's specification, with the query and its agencies.
    pub fn spec(&self) -> &JobSpec {
        self.replay.job.spec()
    }

    /// Returns the job's agencies with the keys that verified the answer.
    pub fn roster(&self) -> &[tributary_job::RosterEntry] {
        &self.replay.job.manifest().roster
    }

    /// Describes which rows of each person are used, as a sentence with a leading space. Empty if rows per person are
    /// not limited.
    pub fn describe_person_limit(&self) -> String {
        let person = self.spec().query.as_ref().and_then(|query| query.person.as_ref());
        let person = person.filter(|person| person.records < u32::MAX);
        let person_and_version = person.zip(self.replay.job.manifest().version().ok());
        person_and_version
            .map(|(person, version)| format!(" {}.", person.describe(version)))
            .unwrap_or_default()
    }

    /// Returns each agency's privacy cost for one attempt of a query, or for all rounds of an analysis.
    ///
    /// # Errors
    /// Fails if privacy accounting fails.
    pub fn cost(&self) -> anyhow::Result<Option<Cost>> {
        Ok(Cost::from_plan(self.replay.job.plan())?)
    }

    /// The date of the job log's last entry, by the aggregator's clock.
    pub fn day(&self) -> &str {
        self.replay.job_log.last_entry_at.split('T').next().unwrap_or_default()
    }

    /// The number of agencies in the last round's sum.
    pub fn survivor_count(&self) -> usize {
        self.replay.job_log.rounds.last().map_or(0, |round| round.entry.survivors.len())
    }

    /// Returns the agencies in the last round's sum, and the others that have the dataset. `omitted` has the reasons for
    /// which agencies were not asked, as far as they are known.
    pub fn coverage(&self, omitted: Vec<OmittedAgency>, catalogue: &[Entry]) -> Coverage {
        let last_round = self.replay.job_log.rounds.last();
        let covered = last_round.map(|round| round.entry.survivors.clone()).unwrap_or_default();
        let dropouts = self.spec().agencies.iter();
        let dropouts =
            dropouts.map(|name| OmittedAgency::new(name, "it was asked, but dropped out"));
        Coverage::new(covered, dropouts.chain(omitted), self.spec(), catalogue)
    }

    /// Returns the number of failed attempts in all rounds of the job.
    pub fn failed_attempts(&self) -> usize {
        self.replay.job_log.aborts.len()
    }

    /// Describes how many agencies contributed to the last round's sum, and which of the queried agencies did not.
    /// `all` is the number of agencies that have the table, and defaults to the number queried.
    pub fn describe_agencies(&self, all: Option<usize>) -> String {
        let queried = &self.spec().agencies;
        let survivors =
            self.replay.job_log.rounds.last().into_iter().flat_map(|round| &round.entry.survivors);
        let survivors: Vec<&String> = survivors.collect();
        let dropouts = queried.iter().filter(|agency| !survivors.contains(agency));
        let dropouts: Vec<&str> = dropouts.map(String::as_str).collect();
        let (contributing, all) = (survivors.len(), all.unwrap_or(queried.len()));
        let dropouts = match dropouts.as_slice() {
            [] => String::new(),
            [one] => format!(" ({one} did not participate)"),
            several => format!(" ({} did not participate)", several.join(", ")),
        };
        if contributing == all {
            format!("{all} agencies")
        } else {
            format!("{contributing} of {all} agencies{dropouts}")
        }
    }
}
