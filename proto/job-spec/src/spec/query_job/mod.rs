//! Jobs without a model: a SQL query, which takes one round, or a statistical analysis, which may take several.
//!
//! Their data, model and training sections are empty and not serialised. The privacy unit and noise come from the
//! compiled query.

use std::borrow::Cow;

use tributary_analysis_rounds::{Analysis, Shape};
use tributary_ledger::canonical_json;

use super::derived_defaults::{CLIP_NORM, SAMPLING_RATE};
use super::privacy::default_statistics_noise;
use super::{
    DataSpec, ErrorCollector, JobSpec, MAX_DESCRIPTION_CHARS, ModelSpec, PrivacyMode, PrivacySpec,
    SecureAggregationSpec, SpecError, TrainingSpec, printable,
};
use crate::Wording;
use crate::period::{self, Period};
use crate::query::QuerySpec;
use crate::serde_defaults::is_default;

/// Prefix of query job names, followed by digits of a hash.
const PREFIX: &str = "query-";

/// Number of hexadecimal hash digits in a query job's name.
const NAME_HASH_DIGITS: usize = 12;

/// Lower bound on a query's default `min_survivors`. If a query has fewer agencies than this, the bound is the number
/// of its agencies. The example node policy requires at least this many survivors.
pub const DEFAULT_QUERY_SURVIVORS: u16 = 5;

impl JobSpec {
    /// Builds the job that runs a query on the agencies' dataset. The job's name is derived from the query, dataset and
    /// agencies. `delta` is the total over all attempts, including retries.
    ///
    /// # Errors
    /// As [`JobSpec::validate`].
    pub fn from_query(
        query: QuerySpec,
        dataset: &str,
        agencies: &[String],
        delta: f64,
    ) -> Result<Self, SpecError> {
        let thresholds = SecureAggregationSpec::for_agencies(agencies.len());
        let agency_count = u16::try_from(agencies.len()).unwrap_or(u16::MAX);
        let min_survivors = thresholds.min_survivors.max(DEFAULT_QUERY_SURVIVORS.min(agency_count));
        // If the query is an analysis, validate it first, because only a valid one can be described.
        if query.analysis.is_some() {
            query.validate()?;
            query.analysis_shape(agencies)?;
        }
        let spec = Self {
            name: name(&query, dataset, agencies, (None, None), &[])?,
            description: description(&query, agencies, Wording::Legacy),
            agencies: agencies.to_vec(),
            dataset: dataset.to_owned(),
            periods: Vec::new(),
            data: DataSpec::default(),
            model: ModelSpec::default(),
            training: TrainingSpec::default(),
            privacy: PrivacySpec::for_query(&query, delta),
            evaluation: None,
            fairness: None,
            repair: None,
            card: None,
            secure_aggregation: SecureAggregationSpec {
                min_survivors,
                spare_attempts: 0,
                ..thresholds
            },
            query: Some(query),
            study: None,
            project: None,
            from_job: None,
            from_round: None,
            continuation: None,
            base_stages: Vec::new(),
            compared_with: None,
            passes: None,
            defaults: None,
        };
        spec.validate()?;
        Ok(spec)
    }

    /// Assigns the job to a study. A query gets a name that depends on the study, so its stored answer is not reused
    /// under another study, whose approved purpose may differ.
    ///
    /// # Errors
    /// As [`JobSpec::validate`].
    pub fn under_study(mut self, study: &str) -> Result<Self, SpecError> {
        self.study = Some(study.to_owned());
        self.renamed()
    }

    /// Assigns the job to a project. A query gets a name that depends on the project, so its stored answer is not
    /// reused outside the project.
    ///
    /// # Errors
    /// As [`JobSpec::validate`].
    pub fn in_project(mut self, project: &str) -> Result<Self, SpecError> {
        self.project = Some(project.to_owned());
        self.renamed()
    }

    /// Names the job's periods. A query gets a name that depends on them, so its stored answer is not reused for others.
    ///
    /// # Errors
    /// As [`JobSpec::validate`].
    pub fn in_periods(mut self, periods: &[Period]) -> Result<Self, SpecError> {
        self.periods = period::merge(periods);
        self.renamed()
    }

    fn renamed(mut self) -> Result<Self, SpecError> {
        if let Some(query) = &self.query {
            self.name = self.name_for(query)?;
        }
        self.validate()?;
        Ok(self)
    }

    fn name_for(&self, query: &QuerySpec) -> Result<String, SpecError> {
        name(
            query,
            &self.dataset,
            &self.agencies,
            (self.study.as_ref(), self.project.as_ref()),
            &self.periods,
        )
    }

    /// Whether the job's name has the form of a query's name, but is not the name derived from this job. Such a name is
    /// unsafe because repeated queries look up stored answers by name.
    #[must_use]
    pub fn has_name_of_another_query(&self) -> bool {
        let hash = self.name.strip_prefix(PREFIX).unwrap_or_default();
        let is_query_name =
            hash.len() == NAME_HASH_DIGITS && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        let derived_name = self.query.as_ref().and_then(|query| self.name_for(query).ok());
        is_query_name && derived_name.as_ref() != Some(&self.name)
    }

    /// Returns the author's description or, for a query, a generated one that the author cannot falsify.
    #[must_use]
    pub fn purpose(&self) -> Cow<'_, str> {
        self.purpose_in(Wording::Standard)
    }

    /// Like [`JobSpec::purpose`], in the fixed wording of audit logs and JSON output.
    #[must_use]
    pub fn legacy_purpose(&self) -> Cow<'_, str> {
        self.purpose_in(Wording::Legacy)
    }

    fn purpose_in(&self, wording: Wording) -> Cow<'_, str> {
        match &self.query {
            Some(query) => Cow::Owned(description(query, &self.agencies, wording)),
            None => Cow::Borrowed(&self.description),
        }
    }

    /// Returns the statistical analysis that the job asks for, if any.
    #[must_use]
    pub fn analysis(&self) -> Option<&Analysis> {
        self.query.as_ref()?.analysis.as_ref()
    }

    /// Returns the vector length and round count of the job's analysis, if any. The specification must be valid.
    #[must_use]
    pub fn analysis_shape(&self) -> Option<Shape> {
        self.query.as_ref()?.analysis_shape(&self.agencies).ok().flatten()
    }

    /// Describes the job's query or analysis in plain words. The list is empty for a job that trains a model.
    #[must_use]
    pub fn describe_query(&self) -> Vec<String> {
        self.describe_query_in(Wording::Standard)
    }

    /// Like [`JobSpec::describe_query`], in the given wording.
    #[must_use]
    pub fn describe_query_in(&self, wording: Wording) -> Vec<String> {
        let Some(query) = &self.query else { return Vec::new() };
        query
            .describe(&self.agencies, wording)
            .into_iter()
            .chain(period::describe(&self.periods))
            .collect()
    }

    /// Returns the person identifier column, if any.
    #[must_use]
    pub fn person_column(&self) -> Option<&String> {
        let query_person = self.query.as_ref().and_then(|query| query.person.as_ref());
        query_person.map(|person| &person.column).or(self.data.person_column.as_ref())
    }

    /// Validates the query and checks that the job has no training sections.
    pub(super) fn validate_query(&self, query: &QuerySpec) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        for (section, is_absent) in [
            ("data", is_default(&self.data)),
            ("model", is_default(&self.model)),
            ("training", is_default(&self.training)),
            ("evaluation", self.evaluation.is_none()),
            ("fairness", self.fairness.is_none()),
            ("repair", self.repair.is_none()),
            ("card", self.card.is_none()),
            ("from_job", self.from_job.is_none()),
        ] {
            errors.require(
                is_absent,
                section,
                "applies only to training jobs, but this job is a query",
            );
        }
        let checked =
            query.validate().and_then(|()| query.analysis_shape(&self.agencies).map(drop));
        errors.check(checked.map_err(|error| error.within("query")));
        let privacy = PrivacySpec::for_query(query, self.privacy.delta);
        if !(self.privacy.delta > 0.0 && self.privacy.delta < 0.01) {
            errors.report("privacy.delta", "must be in (0, 0.01)");
        } else if self.privacy != privacy {
            let mode = privacy.mode.name();
            let problem = format!(
                "a query sets only mode {mode:?} and delta: all other settings are derived from the query"
            );
            errors.report("privacy", problem);
        }
        errors.into_result()
    }
}

impl PrivacySpec {
    /// Derives a query's privacy section. Settings that a query does not use get the same defaults as in privacy mode
    /// `none`.
    fn for_query(query: &QuerySpec, delta: f64) -> Self {
        let mode = if query.is_exact_analysis() {
            PrivacyMode::None
        } else if query.person.is_some() {
            PrivacyMode::Person
        } else {
            PrivacyMode::Record
        };
        Self {
            mode,
            epsilon: None,
            noise_multiplier: None,
            delta,
            clip_norm: CLIP_NORM,
            sampling_rate: SAMPLING_RATE,
            statistics_noise_multiplier: default_statistics_noise(),
            adaptive_clip: None,
            compact: None,
            least_noise: false,
        }
    }
}

/// Derives a query job's name from the query, dataset, agencies, study, project and periods.
fn name(
    query: &QuerySpec,
    dataset: &str,
    agencies: &[String],
    study_and_project: (Option<&String>, Option<&String>),
    periods: &[Period],
) -> Result<String, SpecError> {
    let query = &query.clone().without_display();
    let canonical = match study_and_project {
        (study, project) if !periods.is_empty() => {
            canonical_json(&(query, dataset, agencies, study, project, periods))
        }
        (study, Some(project)) => canonical_json(&(query, dataset, agencies, study, project)),
        (Some(study), None) => canonical_json(&(query, dataset, agencies, study)),
        (None, None) => canonical_json(&(query, dataset, agencies)),
    };
    let canonical = canonical.map_err(|error| SpecError::new("query", error.to_string()))?;
    let hash = tributary_secagg::hash("tributary/query/v1", &[canonical.as_bytes()]).to_string();
    Ok(format!("{PREFIX}{}", hash.get(..NAME_HASH_DIGITS).unwrap_or(&hash)))
}

/// Describes the query, truncated to the maximum description length.
fn description(query: &QuerySpec, agencies: &[String], wording: Wording) -> String {
    let mut lines = query.describe(agencies, wording);
    // Drop the last line, which describes the data that each agency sends.
    lines.pop();
    let text = printable(&lines.join(" "));
    if text.chars().count() > MAX_DESCRIPTION_CHARS {
        text.chars().take(MAX_DESCRIPTION_CHARS - 1).chain(['…']).collect()
    } else {
        text
    }
}

#[cfg(test)]
mod tests;
