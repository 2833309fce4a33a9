//! A study: a data access request that states the researcher, dataset, purpose and end date. It is approved once for
//! many jobs.
//!
//! A researcher writes the study, and the aggregator adds the requester and submission date. Jobs and approvals refer
//! to it by hash. [`super::fit`] checks a study against a dataset's terms of use.
//!
//! A request to join a project is sent to agencies as a special `Study`, called a *charter*. A project has one charter
//! per dataset. By approving a charter, an agency joins the project with that dataset.

pub mod review;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_ledger::canonical_json;
use tributary_secagg::Digest;

use super::CardError;
use super::card::MAX_DESCRIPTION_CHARS;
use super::checks::MAX_NAME_CHARS;
use super::checks::{check_required_line, is_iso_date};
use super::column::MAX_COLUMNS;
use tributary_job::Operation;
use tributary_job::extensions::Extensions;
use tributary_job::spec::ModelSpec;
use tributary_settings::SettingsError;
use tributary_settings::serde_defaults::is_default;
use tributary_settings::validation::{ErrorCollector, check_line, check_name};

/// The extensions of studies that this software knows.
const KNOWN_EXTENSIONS: &[&str] = &[];

/// Maximum number of agencies in a study.
const MAX_AGENCIES: usize = 1000;

/// Maximum number of pretrained models in a study.
const MAX_BASES: usize = 20;

/// Maximum characters in a pretrained model's name, which has two parts of up to 96.
const MAX_BASE_CHARS: usize = 200;

/// Maximum characters in a title, ethics reference or requester name.
const MAX_TITLE_CHARS: usize = 120;

/// Maximum epsilon; larger values give no meaningful guarantee.
const MAX_EPSILON: f64 = 100.0;

/// A study: a request to use a dataset for a stated purpose, with an epsilon limit and an end date.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Study {
    /// A title of at most 120 characters.
    pub title: String,
    /// The research question and its purpose, in terms that a data steward can assess; at most 2000 characters.
    pub purpose: String,
    /// The dataset, by the name that all agencies use for it.
    pub dataset: String,
    /// Columns that the study's jobs may read, in any role (such as feature, label or filter). A trailing `*` stands
    /// for digits: `px*` matches `px0`, `px1` and so on. Defaults to the columns that each agency's dataset card shows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<String>,
    /// Pretrained models that the study's jobs may build on or evaluate, by their names on the hub. Defaults to any that
    /// an agency's policy allows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bases: Vec<String>,
    /// Agencies that receive the request. Defaults to all that have the dataset.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub agencies: Vec<String>,
    /// Kind of research: `general`, `health`, `disease:MONDO:0005148` (with the identifier from the MONDO disease
    /// ontology), `ancestry` or `methods`.
    #[serde(default = "general")]
    pub research: String,
    /// Whether the results are used commercially.
    #[serde(default)]
    pub commercial: bool,
    /// Reference number of an ethics committee's approval, if any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ethics: String,
    /// Operations that the study's jobs may run. Defaults to all except `fairness`, `direction` and `attribution`.
    #[serde(default = "Operation::allowed_by_default")]
    pub operations: Vec<Operation>,
    /// Maximum total epsilon that the study's jobs may spend from the dataset's privacy budget at each agency.
    pub epsilon: f64,
    /// The study's last day, as `YYYY-MM-DD`.
    pub until: String,
    /// Name of the project to which the study belongs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// Whether this is the project's charter, which jobs cannot name as their study. Not allowed in a study file.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(skip)]
    pub charter: bool,
    /// The requester and date, filled in by the aggregator. Not allowed in a study file.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(skip)]
    pub asked: StudyRequester,
    /// Further fields, which a reader preserves even if it does not know them.
    #[serde(default, skip_serializing_if = "Extensions::is_empty")]
    #[schemars(skip)]
    pub extensions: Extensions,
    /// The extensions that a reader must know.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub critical: Vec<String>,
}

/// The requester and submission date of a study.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StudyRequester {
    /// Role and name, as in `researcher/ada`, or `local` for a command on the aggregator's host.
    pub by: String,
    /// The date, `YYYY-MM-DD`.
    pub on: String,
}

/// The kinds of research that data use terms distinguish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Research<'a> {
    /// General research.
    General,
    /// Health, medicine and biomedicine.
    Health,
    /// One disease, by its identifier in MONDO.
    Disease(&'a str),
    /// Origins and ancestry of populations.
    Ancestry,
    /// Development of general methods.
    Methods,
}

impl Study {
    /// Parses and validates a study file, and adds the requester and date.
    ///
    /// # Errors
    /// If the file is invalid. The error lists every mistake.
    pub fn from_toml(text: &str, asked: StudyRequester) -> Result<Self, CardError> {
        let study = tributary_settings::via_json::parse::<Self>(text);
        let study = study.map_err(|SettingsError { mistakes, .. }| {
            CardError::from_mistakes("study", mistakes)
        })?;
        let mut collected_mistakes = ErrorCollector::default();
        collected_mistakes.require(
            is_default(&study.asked),
            "asked",
            "is set automatically: remove it from the file",
        );
        collected_mistakes.require(
            !study.charter,
            "charter",
            "is reserved for internal use: remove it from the file",
        );
        let study = Self { asked, ..study };
        study.collect_mistakes(&mut collected_mistakes);
        CardError::ensure_none("study", collected_mistakes)?;
        Ok(study)
    }

    /// Returns the canonical JSON, which is hashed, signed, stored and sent.
    ///
    /// # Errors
    /// If a number cannot be represented in JSON.
    pub fn to_canonical(&self) -> Result<String, CardError> {
        canonical_json(self)
            .map_err(|error| CardError::new("study", "the study", error.to_string()))
    }

    /// Parses and checks canonical bytes.
    ///
    /// # Errors
    /// If the study is invalid. The message may quote untrusted input.
    pub fn from_canonical(text: &str) -> Result<Self, CardError> {
        let refuse = |problem: String| CardError::new("study", "the study", problem);
        let study: Self = serde_json::from_str(text).map_err(|error| refuse(error.to_string()))?;
        if study.to_canonical()? != text {
            return Err(refuse("not in canonical form".to_owned()));
        }
        let mut mistakes = ErrorCollector::default();
        study.collect_mistakes(&mut mistakes);
        CardError::ensure_none("study", mistakes)?;
        Ok(study)
    }

    /// Returns the project's name if this is a charter.
    #[must_use]
    pub fn charter_project(&self) -> Option<&str> {
        self.project.as_deref().filter(|_| self.charter)
    }

    /// Returns the name of a job's pretrained model if the study lists others. A later stage has the base of the first.
    #[must_use]
    pub fn unlisted_base<'a>(&self, model: &'a ModelSpec) -> Option<&'a str> {
        // A network may have a public base beside its tensor file.
        let base = model.family().custom_network().and_then(|network| network.base.as_ref());
        let public = base.filter(|_| !model.carries_base()).map(|base| base.name.as_str());
        let is_allowed = |name: &str| {
            self.bases.is_empty()
                || self.bases.iter().any(|listed| listed.eq_ignore_ascii_case(name))
        };
        public.into_iter().chain(model.base_name()).find(|name| !is_allowed(name))
    }

    /// Returns the noun for messages: `study` or `project`.
    #[must_use]
    pub fn noun(&self) -> &'static str {
        if self.charter { "project" } else { "study" }
    }

    /// Parses the kind of research; `None` if it is invalid.
    #[must_use]
    pub fn kind(&self) -> Option<Research<'_>> {
        match self.research.as_str() {
            "general" => Some(Research::General),
            "health" => Some(Research::Health),
            "ancestry" => Some(Research::Ancestry),
            "methods" => Some(Research::Methods),
            other => {
                let disease = other.strip_prefix("disease:")?;
                let number = disease.strip_prefix("MONDO:")?;
                let is_all_digits = number.bytes().all(|byte| byte.is_ascii_digit());
                ((1..=10).contains(&number.len()) && is_all_digits)
                    .then_some(Research::Disease(disease))
            }
        }
    }

    fn collect_mistakes(&self, mistakes: &mut ErrorCollector) {
        if let Err(error) = self.extensions.check(&self.critical, KNOWN_EXTENSIONS) {
            mistakes.require(false, "extensions", &error.to_string());
        }
        check_required_line(mistakes, "title", &self.title, MAX_TITLE_CHARS);
        check_required_line(mistakes, "purpose", &self.purpose, MAX_DESCRIPTION_CHARS);
        mistakes.check(check_name("dataset", &self.dataset));
        match &self.project {
            Some(project) => _ = mistakes.check(check_name("project", project)),
            None => mistakes.require(!self.charter, "project", "is required in a charter"),
        }
        mistakes.require(
            self.agencies.len() <= MAX_AGENCIES,
            "agencies",
            "at most 1000 agencies are allowed",
        );
        for agency in self.agencies.iter().take(MAX_AGENCIES) {
            mistakes.check(check_name("agencies", agency));
        }
        mistakes.require(
            self.columns.len() <= MAX_COLUMNS,
            "columns",
            "at most 500 columns are allowed",
        );
        for column in self.columns.iter().take(MAX_COLUMNS) {
            check_required_line(mistakes, "columns", column, MAX_NAME_CHARS);
        }
        mistakes.require(self.bases.len() <= MAX_BASES, "bases", "at most 20 models are allowed");
        for base in self.bases.iter().take(MAX_BASES) {
            check_required_line(mistakes, "bases", base, MAX_BASE_CHARS);
        }
        let problem = "must be general, health, disease:MONDO:0005148 (with the MONDO ID of the disease), ancestry or \
            methods";
        mistakes.require(self.kind().is_some(), "research", problem);
        mistakes.check(check_line("ethics", &self.ethics, MAX_TITLE_CHARS));
        mistakes.require(
            !self.operations.is_empty(),
            "operations",
            "must list at least one operation",
        );
        let is_valid = self.epsilon > 0.0 && self.epsilon <= MAX_EPSILON;
        mistakes.require(is_valid, "epsilon", "must be above 0 and at most 100");
        mistakes.require(is_iso_date(&self.until), "until", "must be a date, YYYY-MM-DD");
        check_required_line(mistakes, "asked.by", &self.asked.by, MAX_TITLE_CHARS);
        mistakes.require(is_iso_date(&self.asked.on), "asked.on", "must be a date, YYYY-MM-DD");
        // ISO dates sort lexicographically.
        mistakes.require(self.until >= self.asked.on, "until", "is in the past");
    }
}

/// Returns the study's hash, which jobs name, agencies approve and the aggregator signs.
pub fn study_digest(canonical: &[u8]) -> Digest {
    tributary_secagg::hash("tributary/study/v1", &[canonical])
}

fn general() -> String {
    "general".to_owned()
}
