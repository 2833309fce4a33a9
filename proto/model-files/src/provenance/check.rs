//! Checks that every file of a signed model release matches the release's signature and that all files describe the
//! same job.
//!
//! Signatures are verified with the public key in the release's own [`KEY`] file. The key's owner and the truth of the
//! lineage are not checked here.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::Value;
use tributary_catalogue::card_digest;
use tributary_job::spec::stage::Stage;

use super::in_toto::{self, Envelope};
use super::signature::{self, Bundle};
use super::{BOM, FILES, FORMAT, IN_TOTO, KEY, LINEAGE, MODEL, PROV, SIGNATURE};
use super::{Lineage, PRIVACY_STATEMENT, Verify, bom, documents_version, prov, sha256};
use crate::card::{self, Fairness, ModelCard, Stages, first_difference};
use crate::description::{KEY_FROM_JOB, KEY_JOB, ModelDescription};
use crate::export::{ExportError, Files, metadata};
use crate::tensor_file;
use crate::{hugging_face, readme};

/// The result of checking a release.
#[derive(Debug)]
pub struct ReleaseReport {
    /// The model's lineage; `None` if it cannot be parsed.
    pub lineage: Option<Lineage>,
    /// Whether the documents have the version that this build writes. Documents of other versions are not compared word
    /// for word.
    pub same_documents_version: bool,
    /// Files in a release of another version that this build cannot compare with the model. Only their signature is
    /// checked.
    pub unverified_files: Vec<String>,
    /// The stated release time, in RFC 3339 format.
    pub released_at: Option<String>,
    /// Whether the totals of the card's stages were recomputed, for which the lineage must name all their agencies.
    pub has_recomputed_totals: bool,
    /// All problems found.
    pub findings: Vec<Finding>,
}

/// A problem with one file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {problem}")]
pub struct Finding {
    /// The file name.
    pub file: String,
    /// The problem. May quote untrusted content of the file.
    pub problem: String,
}

/// Checks all files of a release, given as a map from file name to content.
#[must_use]
pub fn check(files: &BTreeMap<String, Vec<u8>>, verify: Verify<'_>) -> ReleaseReport {
    let mut release = ReleaseChecker { files, verify, findings: Vec::new() };
    release.check_signature();
    let envelope = release.read::<Envelope>(IN_TOTO);
    let statement = envelope.and_then(|envelope| release.open(IN_TOTO, &envelope));
    let stated = |pointer: &str| statement.as_ref()?.pointer(pointer)?.as_str();
    let own_version = documents_version(files);
    let same_documents_version =
        stated(in_toto::VERSION_POINTER).is_none_or(|version| version == own_version);
    let lineage = release.read::<Lineage>(LINEAGE);
    let card = release.read::<ModelCard>(card::JSON);
    if let Some(lineage) = &lineage {
        release.check_lineage(lineage);
        release.check_model(lineage);
    }
    let mut has_recomputed_totals = false;
    if let (Some(lineage), Some(card)) = (&lineage, &card) {
        has_recomputed_totals =
            card.stages.as_ref().is_some_and(|stages| release.recompute_totals(lineage, stages));
        release.check_card(lineage, card, same_documents_version);
        if let (Some(statement), Some(model)) = (&statement, files.get(MODEL)) {
            let (model, release_time) =
                (sha256(model), stated(in_toto::TIME_POINTER).unwrap_or_default());
            for (file, stated, expected) in [
                (
                    IN_TOTO,
                    Some(statement.clone()),
                    in_toto::statement(lineage, &model, release_time, own_version),
                ),
                (PROV, release.read(PROV), prov::document(lineage, &model, release_time)),
                (BOM, release.read(BOM), bom::document(lineage, card, &model, release_time)),
            ] {
                let Some(stated) = stated else { continue };
                if same_documents_version {
                    release.compare(file, &stated, &expected);
                } else {
                    release.check_subject(file, &stated, lineage, &model);
                }
            }
        }
    }
    let unverified_files = release.check_other_files(same_documents_version);
    let released_at = stated(in_toto::TIME_POINTER).map(str::to_owned);
    ReleaseReport {
        lineage,
        same_documents_version,
        unverified_files,
        released_at,
        has_recomputed_totals,
        findings: release.findings,
    }
}

/// Returns whether a file is the model or one of the documents that every release has.
#[must_use]
pub fn is_standard_file(name: &str) -> bool {
    FILES.contains(&name) || [MODEL, PRIVACY_STATEMENT, card::JSON, card::MARKDOWN].contains(&name)
}

/// Whether `tensors` is the file with the frozen tensors of the model file `model`.
fn is_base_of(model: &[u8], tensors: &[u8]) -> bool {
    let description =
        metadata(model).ok().and_then(|texts| ModelDescription::from_metadata(&texts).ok());
    description.is_some_and(|description| tensor_file::check(&description.model, tensors).is_ok())
}

/// Regenerates the companion files for other libraries from the model's bytes.
fn regenerate_companion_files(model: &[u8]) -> Result<Files, ExportError> {
    let description = ModelDescription::from_metadata(&metadata(model)?)?;
    description.check_model()?;
    hugging_face::companion_files(model, &description.model, &description.data)
}

struct ReleaseChecker<'a> {
    files: &'a BTreeMap<String, Vec<u8>>,
    verify: Verify<'a>,
    findings: Vec<Finding>,
}

impl ReleaseChecker<'_> {
    fn report(&mut self, file: &str, problem: impl Into<String>) {
        let finding = Finding { file: file.to_owned(), problem: problem.into() };
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    fn require(&mut self, condition: bool, file: &str, problem: impl Into<String>) {
        if !condition {
            self.report(file, problem);
        }
    }

    fn read<T: DeserializeOwned>(&mut self, file: &str) -> Option<T> {
        let Some(content) = self.files.get(file) else {
            self.report(file, "missing");
            return None;
        };
        let read = serde_json::from_slice(content);
        read.map_err(|error| self.report(file, format!("cannot be read: {error}"))).ok()
    }

    /// Verifies an envelope's signature and returns its in-toto statement. An invalid signature is recorded as a
    /// finding, but the statement is still returned.
    fn open(&mut self, file: &str, envelope: &Envelope) -> Option<Value> {
        let key = self.files.get(KEY).map(|pem| String::from_utf8_lossy(pem));
        let opened = envelope.open(&key.unwrap_or_default(), self.verify);
        let (statement, is_signed) = opened.map_err(|problem| self.report(file, problem)).ok()?;
        self.require(is_signed, file, format!("not signed with {KEY}"));
        Some(statement)
    }

    /// Verifies the release signature, and compares every file with the hash that the signature covers.
    fn check_signature(&mut self) {
        let bundle = self.read::<Bundle>(SIGNATURE);
        let statement = bundle.and_then(|bundle| self.open(SIGNATURE, &bundle.dsse_envelope));
        let Some(statement) = statement else { return };
        let signed = match signature::hashes(&statement) {
            Ok(signed) => signed,
            Err(problem) => return self.report(SIGNATURE, problem),
        };
        let files = self.files;
        for (name, hash) in &signed {
            match files.get(name) {
                None => self.report(name, "missing"),
                Some(content) => {
                    self.require(sha256(content) == *hash, name, "changed since it was signed");
                }
            }
        }
        for name in files.keys().filter(|name| *name != SIGNATURE) {
            self.require(signed.contains_key(name), name, "added after the release was signed");
        }
    }

    fn check_lineage(&mut self, lineage: &Lineage) {
        for (job, predecessors) in lineage.jobs_with_predecessors() {
            self.require(
                job.format == FORMAT,
                LINEAGE,
                "has a format that this software does not support",
            );
            self.require(!job.is_question, LINEAGE, "belongs to a query, which has no model");
            // `together` is set only on an entry that merges all datasets to avoid naming their agencies.
            let names_agencies = job.datasets.iter().any(|used| used.together.is_none());
            let problem = "names agencies, although their job does not permit that";
            self.require(!(job.hides_agencies && names_agencies), LINEAGE, problem);
            let problem = "a job's terms of use do not follow from its datasets and earlier jobs";
            self.require(job.terms == job.inherited_terms(predecessors), LINEAGE, problem);
            for used in &job.datasets {
                let hash = used.card.as_ref().map(|card| {
                    card.to_canonical().map(|text| card_digest(text.as_bytes()).to_string()).ok()
                });
                let matches = hash.is_none_or(|hash| hash.is_some() && hash == used.card_hash);
                self.require(
                    matches,
                    LINEAGE,
                    format!("the card of {} does not match its hash", used.name()),
                );
            }
        }
    }

    fn check_model(&mut self, lineage: &Lineage) {
        let Some(content) = self.files.get(MODEL) else { return self.report(MODEL, "missing") };
        let metadata = match metadata(content) {
            Ok(metadata) => metadata,
            Err(error) => return self.report(MODEL, format!("not in safetensors format: {error}")),
        };
        let predecessor = lineage.continued_job();
        let matches = metadata.get(KEY_JOB) == Some(&lineage.job_hash);
        self.require(matches, MODEL, format!("belongs to a different job than {LINEAGE}"));
        let matches = metadata.get(KEY_FROM_JOB) == predecessor;
        self.require(matches, MODEL, format!("continues a different job than {LINEAGE} states"));
    }

    fn check_card(&mut self, lineage: &Lineage, card: &ModelCard, same_documents_version: bool) {
        let is_supported =
            [card::FORMAT, crate::stored::CARD_FORMAT].contains(&card.format.as_str());
        self.require(is_supported, card::JSON, "has a format that this software does not support");
        let predecessor = lineage.continued_job();
        let matches =
            card.job_hash == lineage.job_hash && card.training.from_job.as_ref() == predecessor;
        self.require(matches, card::JSON, format!("belongs to a different job than {LINEAGE}"));
        let jobs: Vec<&String> = lineage.jobs().map(|job| &job.job_hash).collect();
        let matches = card
            .stages
            .as_ref()
            .is_none_or(|stages| stages.agree_with(&jobs, card.privacy.epsilon));
        let total = card.stages.as_ref().map(|stages| stages.total().to_string());
        let matches =
            matches && (card.privacy.all_stages.is_none() || card.privacy.all_stages == total);
        let problem = format!("its stages do not match {LINEAGE}, or their totals are wrong");
        self.require(matches, card::JSON, problem);
        let matches = card.clone().with_lineage(lineage).origin == card.origin;
        self.require(matches, card::JSON, format!("has different terms of use than {LINEAGE}"));
        let may_release = card.fairness.as_ref().is_none_or(Fairness::may_release);
        let problem =
            "the model did not pass its job's fairness gate, and the card records no waiver";
        self.require(may_release, card::JSON, problem);
        let matches = card.silos.named.is_empty() == lineage.hides_agencies;
        let problem = format!("disagrees with {LINEAGE} on whether agencies are named");
        self.require(matches, card::JSON, problem);
        match self.files.get(card::MARKDOWN) {
            None => self.report(card::MARKDOWN, "missing"),
            Some(page) if same_documents_version => {
                let matches = *page == card.to_string().into_bytes();
                self.require(matches, card::MARKDOWN, format!("does not match {}", card::JSON));
            }
            Some(_) => {}
        }
    }

    /// Compares the totals of the card's stages with those for the lineage's datasets and agencies. Returns false if
    /// the lineage does not name the agencies of every stage.
    fn recompute_totals(&mut self, lineage: &Lineage, stages: &Stages) -> bool {
        let with_names = |(stage, job): (&Stage, &Lineage)| {
            let dataset = job.datasets.first().filter(|_| !job.hides_agencies)?.dataset.clone();
            let agencies = job.datasets.iter().map(|used| used.agency.clone()).collect();
            Some(Stage { dataset, agencies, ..stage.clone() })
        };
        let newest_first = stages.jobs.iter().rev().zip(lineage.jobs()).map(with_names);
        let Some(mut named) = newest_first.collect::<Option<Vec<Stage>>>() else { return false };
        if named.len() < stages.jobs.len() {
            return false;
        }
        named.reverse();
        let problem = format!("its totals are not those of the datasets and agencies in {LINEAGE}");
        self.require(stages.has_totals_of(&named), card::JSON, problem);
        true
    }

    /// Checks the remaining files, which must be companion files that can be regenerated from the model. Any other file
    /// is unverifiable and is reported even if it is signed, or is returned if the release has another version.
    fn check_other_files(&mut self, same_documents_version: bool) -> Vec<String> {
        let files = self.files;
        let mut regenerated = files
            .get(MODEL)
            .and_then(|model| regenerate_companion_files(model).ok())
            .unwrap_or_default();
        if let Some((model, page)) = files.get(MODEL).zip(files.get(card::MARKDOWN))
            && let Ok(text) = readme::from_model_file(model, &String::from_utf8_lossy(page))
        {
            regenerated.push((readme::FILE, text.into_bytes()));
        }
        // Skip the standard files, which are checked separately, and files that already have a finding.
        let has_finding = |name: &str| self.findings.iter().any(|finding| finding.file == name);
        let others = files.iter().filter(|(name, _)| !is_standard_file(name) && !has_finding(name));
        // Companion files had other contents in version 1, which has no privacy statement.
        let may_differ = !same_documents_version && !files.contains_key(PRIVACY_STATEMENT);
        let mut unverified = Vec::new();
        for (name, content) in others.collect::<Vec<_>>() {
            match regenerated.iter().find(|(file, _)| file == name) {
                Some((_, expected)) if content == expected => {}
                None if name == tensor_file::FILE
                    && files.get(MODEL).is_some_and(|model| is_base_of(model, content)) => {}
                // The README repeats the card, whose defects are reported once. Another version may word it differently.
                _ if name == readme::FILE
                    && !(same_documents_version && self.findings.is_empty()) =>
                {
                    unverified.push(name.clone())
                }
                Some(_) if !may_differ => self.report(name, format!("does not match {MODEL}")),
                None if same_documents_version => {
                    self.report(name, "not part of a release: its content cannot be verified");
                }
                _ => unverified.push(name.clone()),
            }
        }
        unverified
    }

    fn compare(&mut self, file: &str, stated: &Value, expected: &Value) {
        if let Some(pointer) = first_difference(stated, expected, "") {
            self.report(file, format!("{pointer} does not match {LINEAGE} and {}", card::JSON));
        }
    }

    /// Checks that a document of another version at least names the same model, job and datasets.
    fn check_subject(&mut self, file: &str, stated: &Value, lineage: &Lineage, model_sha256: &str) {
        let text = stated.to_string();
        let datasets = lineage.datasets_in_model().map(|(job, used)| used.id(job));
        let mut names = datasets.chain([lineage.job_hash.clone(), model_sha256.to_owned()]);
        if let Some(name) = names.find(|name| !text.contains(name)) {
            self.report(file, format!("does not mention {name}"));
        }
    }
}
