//! A model's lineage: its datasets, the rounds to which they contributed, their terms of use and their approvals.
//!
//! All provenance documents are generated from a `Lineage`, which is built from signed inputs: the manifest, the
//! certified rounds and the agencies' source statements.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;

use serde::{Deserialize, Serialize};
use tributary_catalogue::{DatasetCard, InheritedTerms, Terms};
use tributary_job::source::{ApprovalKind, SignedSource, SourceStatement};
use tributary_job::{Job, ModelState, RosterEntry};

use super::ProvenanceError;
use super::anonymise::{MergedDatasets, split_terms};
use crate::card::{ModelCard, Origin};

/// Format identifier and version.
pub const FORMAT: &str = "tributary-lineage/1";

/// The provenance of one job's model or query answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lineage {
    /// [`FORMAT`].
    pub format: String,
    /// Name of the job.
    pub job: String,
    /// The job's hash, hex.
    pub job_hash: String,
    /// The job's description.
    pub description: String,
    /// Whether the job is a query, which has an answer instead of a model.
    pub is_question: bool,
    /// Whether the job forbids naming its agencies. If so, a signed model release merges their datasets into one entry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_agencies: bool,
    /// Number of certified rounds that contributed to the released parameters.
    pub rounds: u32,
    /// The datasets of the job's agencies, in the order of the roster.
    pub datasets: Vec<DatasetUse>,
    /// The terms that the model inherits from all its training datasets.
    pub terms: InheritedTerms,
    /// The hashes of the jobs that trained the weights of the job's base, oldest first, as its submitter has stated them.
    /// Those that ran at the same aggregator are also in `earlier`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub base_jobs: Vec<String>,
    /// Lineages of the jobs that the model's weights come from, newest first: each job continues the next one's model, or
    /// has it as its base. The list is flat: their own `earlier` is empty.
    #[serde(default, rename = "from", with = "super::predecessors")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Lineage>,
}

/// One agency's dataset and its contribution to a model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DatasetUse {
    /// The agency.
    pub agency: String,
    /// The dataset's name.
    pub dataset: String,
    /// The dataset's rounded, public record count.
    pub declared_records: u64,
    /// Number of the rounds counted in [`Lineage::rounds`] in which the agency was a survivor. If 0, the dataset
    /// contributed nothing to the model in this job.
    pub rounds: u32,
    /// The versions that the agency has stated for these rounds. Equal versions do not imply equal records.
    pub versions: Vec<String>,
    /// How the job was approved; absent if the node's software did not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<ApprovalKind>,
    /// Hash of the study under which the job ran, hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub study: Option<String>,
    /// Expiry of the approval, in RFC 3339 format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// The dataset card.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub card: Option<DatasetCard>,
    /// Hash of that card, hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub card_hash: Option<String>,
    /// The date on which the agency withdrew the dataset, `YYYY-MM-DD`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<String>,
    /// Present if this entry merges all datasets of a job that forbids naming agencies. The other fields then describe
    /// no single dataset, and `withdrawn` is the latest withdrawal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub together: Option<MergedDatasets>,
}

impl Lineage {
    /// Builds a job's lineage from its certified rounds with their survivors, the source statements (the agencies'
    /// signed declarations of dataset and approval, oldest first) and the withdrawal dates by agency. `model_rounds` is
    /// the result of [`Self::contributing_rounds`], and `predecessor` is the lineage of the job that this one
    /// continues, or else optionally of the one that trained its base.
    ///
    /// # Errors
    /// If a source statement was not signed for this job by one of its agencies, or `predecessor` does not match
    /// the manifest.
    pub fn from_rounds(
        job: &Job,
        model_rounds: u32,
        rounds: &[(u32, Vec<String>)],
        sources: &[SignedSource],
        withdrawn: &BTreeMap<String, String>,
        predecessor: Option<Self>,
    ) -> Result<Self, ProvenanceError> {
        let mut rounds_by_agency: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
        // The rounds of a job that completes another job's plan do not start at 0.
        let own_rounds: Vec<_> = rounds.iter().filter(|(round, _)| *round < model_rounds).collect();
        for (round, survivors) in &own_rounds {
            for agency in survivors {
                rounds_by_agency.entry(agency.as_str()).or_default().push(*round);
            }
        }
        let rounds_by_agency =
            rounds_by_agency.iter().map(|(agency, rounds)| (*agency, &rounds[..])).collect();
        Self::from_agency_rounds(
            job,
            own_rounds.len() as u32,
            &rounds_by_agency,
            sources,
            withdrawn,
            predecessor,
        )
    }

    /// Builds a lineage from each agency's ordered list of the model's rounds in which it was a survivor.
    ///
    /// # Errors
    /// As [`Self::from_rounds`].
    pub fn from_agency_rounds(
        job: &Job,
        model_rounds: u32,
        rounds_by_agency: &BTreeMap<&str, &[u32]>,
        sources: &[SignedSource],
        withdrawn: &BTreeMap<String, String>,
        predecessor: Option<Self>,
    ) -> Result<Self, ProvenanceError> {
        let (spec, manifest) = (job.spec(), job.manifest());
        let base = predecessor.as_ref().and(spec.base_stages.last()).map(|stage| &stage.job_hash);
        let expected_hash = manifest.start.as_ref().map(|start| &start.job).or(base);
        if expected_hash != predecessor.as_ref().map(|predecessor| &predecessor.job_hash) {
            return Err(ProvenanceError::Predecessor(expected_hash.cloned()));
        }
        let mut stated: BTreeMap<String, Vec<VerifiedSource>> = BTreeMap::new();
        for source in sources {
            let verified = VerifiedSource::verify(source, job)?;
            stated.entry(verified.statement.agency.clone()).or_default().push(verified);
        }
        let dataset = |member: &RosterEntry| {
            let rounds = rounds_by_agency.get(member.agency.as_str()).copied();
            let stated = stated.get(&member.agency).map(Vec::as_slice);
            let (rounds, stated) = (rounds.unwrap_or_default(), stated.unwrap_or_default());
            let withdrawn = withdrawn.get(&member.agency).cloned();
            DatasetUse { withdrawn, ..DatasetUse::new(member, &spec.dataset, rounds, stated) }
        };
        let mut lineage = Self {
            format: FORMAT.to_owned(),
            job: spec.name.clone(),
            job_hash: job.hash().to_string(),
            description: spec.description.clone(),
            is_question: spec.query.is_some(),
            hides_agencies: !spec.card.as_ref().is_some_and(|card| card.name_agencies),
            rounds: model_rounds,
            datasets: manifest.roster.iter().map(dataset).collect(),
            terms: InheritedTerms::default(),
            base_jobs: spec.base_stages.iter().map(|stage| stage.job_hash.clone()).collect(),
            earlier: predecessor.map(Self::into_jobs).unwrap_or_default(),
        };
        lineage.terms = lineage.inherited_terms(&lineage.earlier);
        Ok(lineage)
    }

    /// Returns the number of certified rounds that contributed to the released parameters. Rounds after the training
    /// round that produced these parameters do not count.
    #[must_use]
    pub fn contributing_rounds(job: &Job, state: &ModelState) -> u32 {
        let sums = state.evaluations.as_ref().map_or(&[][..], |evaluations| &evaluations.sums[..]);
        job.plan().contributing_rounds(state.completed, sums)
    }

    /// Returns the hash of the job whose model this job continues.
    pub(super) fn continued_job(&self) -> Option<&String> {
        self.earlier.first().map(|job| &job.job_hash).filter(|hash| !self.base_jobs.contains(hash))
    }

    /// Iterates over this job and its predecessors, newest first.
    pub fn jobs(&self) -> impl Iterator<Item = &Self> {
        once(self).chain(&self.earlier)
    }

    /// Iterates over the jobs, each paired with its predecessors.
    pub fn jobs_with_predecessors(&self) -> impl Iterator<Item = (&Self, &[Self])> {
        let earlier = self.earlier.as_slice();
        self.jobs().enumerate().map(move |(i, job)| (job, earlier.get(i..).unwrap_or_default()))
    }

    /// Flattens the lineage into a list of jobs, newest first.
    pub(super) fn into_jobs(mut self) -> Vec<Self> {
        let mut jobs = std::mem::take(&mut self.earlier);
        jobs.insert(0, self);
        jobs
    }

    /// Iterates over the datasets that contributed to the model, each with its job.
    pub fn datasets_in_model(&self) -> impl Iterator<Item = (&Self, &DatasetUse)> {
        self.jobs().flat_map(|job| {
            let contributing = job.datasets.iter().filter(|used| used.rounds > 0);
            contributing.map(move |used| (job, used))
        })
    }

    /// Combines the terms of this job's datasets with those of the newest job in `predecessors`.
    pub(super) fn inherited_terms(&self, predecessors: &[Self]) -> InheritedTerms {
        let contributing = self.datasets.iter().filter(|used| used.rounds > 0);
        let terms = contributing.flat_map(DatasetUse::terms);
        let terms =
            terms.chain(predecessors.first().into_iter().flat_map(|job| split_terms(&job.terms)));
        InheritedTerms::combine(&terms.collect::<Vec<Terms>>())
    }
}

impl DatasetUse {
    fn new(member: &RosterEntry, dataset: &str, rounds: &[u32], stated: &[VerifiedSource]) -> Self {
        // The latest source statement at or before a round applies to that round. A node that was upgraded during the
        // job has no statement for the early rounds, so its first one is used.
        let latest_before =
            |round: &u32| stated.iter().rposition(|verified| verified.from_round <= *round);
        let applicable: BTreeSet<usize> =
            rounds.iter().map(|round| latest_before(round).unwrap_or(0)).collect();
        let applicable: Vec<&VerifiedSource> =
            applicable.into_iter().filter_map(|index| stated.get(index)).collect();
        let mut versions: Vec<String> = Vec::new();
        for verified in &applicable {
            if !versions.contains(&verified.statement.dataset_version) {
                versions.push(verified.statement.dataset_version.clone());
            }
        }
        let last = applicable.last().copied().or(stated.last());
        let statement = last.map(|verified| &verified.statement);
        Self {
            agency: member.agency.clone(),
            dataset: dataset.to_owned(),
            declared_records: member.declared_records,
            rounds: rounds.len() as u32,
            versions,
            approval: statement.map(|stated| stated.approval),
            study: statement.and_then(|stated| stated.study.clone()),
            until: statement.and_then(|stated| stated.until.clone()),
            card: last.and_then(|verified| verified.card.clone()),
            card_hash: statement.and_then(|stated| stated.card.clone()),
            withdrawn: None,
            together: None,
        }
    }

    /// Agency and dataset, as in `nih/flights`.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}/{}", self.agency, self.dataset)
    }

    /// Returns a unique identifier for this job's use of the dataset.
    pub(super) fn id(&self, job: &Lineage) -> String {
        format!("{}#{}", self.name(), job.job_hash)
    }

    /// Returns the identifier as a URI for catalogues. The URI cannot be dereferenced.
    pub(super) fn address(&self, job: &Lineage) -> String {
        format!("node://{}", self.id(job))
    }

    /// Returns the properties that all provenance documents list for this dataset.
    pub(super) fn facts(&self, job: &Lineage) -> Vec<(&'static str, String)> {
        let facts = [
            ("job", Some(job.job_hash.clone())),
            ("agencies", self.together.as_ref().map(|merged| merged.agencies.to_string())),
            ("rounds", Some(format!("{} of {}", self.rounds, job.rounds))),
            ("declared_records", Some(self.declared_records.to_string())),
            ("version", Some(self.versions.join(", "))),
            ("card", self.card_hash.clone()),
            ("terms", Some(self.codes().join(" "))),
            ("marking", Some(self.markings().join("; "))),
            ("approval", self.approval.map(|kind| kind.description().to_owned())),
            ("study", self.study.clone()),
            ("until", self.until.clone()),
            ("withdrawn", self.withdrawn.clone()),
        ];
        let stated = facts.into_iter().filter_map(|(name, text)| Some((name, text?)));
        stated.filter(|(_, text)| !text.is_empty()).collect()
    }
}

/// A verified source statement.
struct VerifiedSource {
    /// The first round to which the statement applies.
    from_round: u32,
    statement: SourceStatement,
    card: Option<DatasetCard>,
}

impl VerifiedSource {
    fn verify(source: &SignedSource, job: &Job) -> Result<Self, ProvenanceError> {
        let statement = source.verify_in(job)?;
        let invalid =
            |problem: String| ProvenanceError::Card { agency: statement.agency.clone(), problem };
        let card = source.card.as_deref().map(DatasetCard::from_canonical).transpose();
        let mut card = card.map_err(|problem| invalid(problem.to_string()))?;
        if let Some(card) = &mut card {
            // A lineage must be the same whichever extensions its writer knows.
            card.fold_extensions().map_err(|problem| invalid(problem.to_string()))?;
        }
        Ok(Self { from_round: source.from_round, statement, card })
    }
}

impl ModelCard {
    /// Adds the terms, markings and withdrawals of the model's datasets.
    #[must_use]
    pub fn with_lineage(self, lineage: &Lineage) -> Self {
        let uses = || lineage.datasets_in_model().map(|(_, used)| used);
        let markings: BTreeSet<&str> = uses().flat_map(|used| used.markings()).collect();
        // Deduplicate, because a job often uses the same dataset as the job whose model it continues.
        let withdrawn: BTreeSet<String> =
            uses().filter_map(|used| used.withdrawn.clone()).collect();
        let origin = Origin {
            terms: lineage.terms.clone(),
            markings: markings.into_iter().map(str::to_owned).collect(),
            withdrawn: withdrawn.into_iter().collect(),
        };
        Self { origin: Some(origin), ..self }
    }
}

impl Origin {
    /// Whether a card may state these restrictions if the job's own datasets have the restrictions `own`. A model inherits
    /// more from a trained base, and any card may list withdrawals that are newer than the evidence.
    #[must_use]
    pub fn agrees_with(&self, own: &Self, job: &Job) -> bool {
        let includes = |all: &[String], some: &[String]| some.iter().all(|one| all.contains(one));
        let keeps_terms = if job.spec().base_stages.is_empty() {
            self.terms == own.terms && self.markings == own.markings
        } else {
            let both: Vec<Terms> =
                split_terms(&self.terms).chain(split_terms(&own.terms)).collect();
            InheritedTerms::combine(&both) == self.terms && includes(&self.markings, &own.markings)
        };
        keeps_terms && includes(&self.withdrawn, &own.withdrawn)
    }
}
