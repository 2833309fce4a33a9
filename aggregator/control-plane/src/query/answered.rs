//! An answer with what it was made from: believed for its certificate alone.
//!
//! Reads evidence as files. Must not know where these come from, and who asks.

use std::path::Path;

use anyhow::{Context, ensure};
use tributary_evidence::RunDir;
use tributary_evidence::replay::Replay;
use tributary_job::JobSpec;
use tributary_job::query::Answer;
use tributary_secagg::VerifyingKey;
use tributary_sql::Cost;
use tributary_statistics::Outcome;

use super::is_of;
use crate::models::transfer::file_receiver::FileReceiver;

/// An answer, and what it was made from.
pub struct Answered {
    /// The job that has asked.
    pub job: String,
    /// What it says.
    pub content: AnswerContent,
    replay: Replay,
}

/// What a job without a model has published.
pub enum AnswerContent {
    /// The answer to a question in SQL.
    Table(Answer),
    /// The sums of a statistical analysis.
    Analysis(Box<Outcome>),
}

impl Answered {
    /// Computes the answer of a job from the evidence in a folder, once all of that holds. `key` is the one with which
    /// the aggregator signs.
    ///
    /// # Errors
    /// What does not hold.
    pub fn read(evidence: &Path, job: &str, key: &VerifyingKey) -> anyhow::Result<Self> {
        let run = RunDir::at(evidence);
        let replay = Replay::of(&run)?;
        ensure!(
            replay.job.roster().aggregator == *key,
            "{job}: its evidence is signed with another key than this aggregator's"
        );
        ensure!(
            is_of(replay.job.manifest(), job),
            "{job}: this is the evidence of another job: tell the agencies"
        );
        ensure!(
            !replay.job.manifest().is_simulated(),
            "{job}: its evidence calls itself a simulation: tell the agencies"
        );
        let content = match Outcome::from_job(&replay.job, &replay.state) {
            Some(outcome) => Some(AnswerContent::Analysis(Box::new(outcome))),
            None => replay.answer(&run)?.map(AnswerContent::Table),
        };
        let content = content.with_context(|| format!("{job} has no answer"))?;
        Ok(Self { job: job.to_owned(), content, replay })
    }

    /// Like [`Self::read`], for evidence that arrives as a stream. It passes through a temporary folder.
    ///
    /// # Errors
    /// If the transfer fails, or as [`Self::read`].
    pub async fn receive(
        evidence: FileReceiver,
        job: &str,
        key: &VerifyingKey,
    ) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir().context("a folder for the evidence")?;
        evidence.evidence(folder.path()).await?;
        Self::read(folder.path(), job, key).map_err(|error| {
            // The folder no longer exists when the message is read.
            let place = format!("{}/", folder.path().display());
            anyhow::Error::msg(format!("{error:#}").replace(&place, ""))
        })
    }

    /// What was asked of whom.
    pub fn spec(&self) -> &JobSpec {
        self.replay.job.spec()
    }

    /// Which rows of each person count, where persons are protected; a sentence with a blank before it.
    pub fn rows_of_persons(&self) -> String {
        let person = self.spec().query.as_ref().and_then(|query| query.person.as_ref());
        let person = person.filter(|person| person.records < u32::MAX);
        let words = person.zip(self.replay.job.manifest().version().ok());
        words.map(|(person, version)| format!(" {}.", person.in_words(version))).unwrap_or_default()
    }

    /// What every agency has paid for an attempt of a question, or for all rounds of an analysis.
    ///
    /// # Errors
    /// From the accountant.
    pub fn cost(&self) -> anyhow::Result<Option<Cost>> {
        Ok(Cost::from_plan(self.replay.job.plan())?)
    }

    /// The day of the answer, by the aggregator's clock.
    pub fn day(&self) -> &str {
        self.replay.record.until.split('T').next().unwrap_or_default()
    }

    /// The number of agencies in the sum.
    pub fn survivor_count(&self) -> usize {
        self.replay.record.rounds.last().map_or(0, |round| round.entry.survivors.len())
    }

    /// Attempts that came to nothing before the one that did not.
    pub fn failed_attempts(&self) -> usize {
        self.replay.record.aborts.len()
    }

    /// Who is in it, and who was asked and is not. `all` agencies have the table; without it those count that were asked.
    pub fn agencies(&self, all: Option<usize>) -> String {
        let asked = &self.spec().agencies;
        let survivors =
            self.replay.record.rounds.last().into_iter().flat_map(|round| &round.entry.survivors);
        let survivors: Vec<&String> = survivors.collect();
        let lost = asked.iter().filter(|agency| !survivors.contains(agency));
        let lost: Vec<&str> = lost.map(String::as_str).collect();
        let (there, all) = (survivors.len(), all.unwrap_or(asked.len()));
        let lost = match lost.as_slice() {
            [] => String::new(),
            [one] => format!(" ({one} took no part)"),
            several => format!(" ({} took no part)", several.join(", ")),
        };
        if there == all {
            format!("{all} agencies")
        } else {
            format!("{there} of {all} agencies{lost}")
        }
    }
}
