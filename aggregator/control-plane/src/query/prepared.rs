//! A compiled query with the agencies that can answer it, and the reasons for omitting the others.

use anyhow::{Context, bail, ensure};
use tributary_catalogue::DatasetCard;
use tributary_daemon::process::{CodedError, ErrorCode};
use tributary_dp::Release;
use tributary_job::period::{self, Period};
use tributary_job::query::{Person, QuerySpec};
use tributary_job::spec::DEFAULT_QUERY_SURVIVORS;
use tributary_job::{JobSpec, Plan};
use tributary_settings::nearest::nearest;
use tributary_sql::{DELTA, Forecast, Options};

use super::columns::merge_cards;
use super::outliers::AcceptedBounds;
use super::subject::Subject;
use crate::catalogue::{Entry, periods};
use crate::planning::selection::standing::StandingSet;
use crate::planning::selection::{
    Available, MIN_AGENCIES, OmittedAgency, outside_largest_group, shortage_error,
};
use crate::projects::ProjectStatus;
use crate::studies::StudyStatus;

/// The default noise multiplier. It is also the starting point for deriving a multiplier from a target accuracy.
pub const DEFAULT_NOISE: f64 = tributary_job::spec::DEFAULT_QUERY_NOISE;

/// How much noise an answer has.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Noise {
    /// The noise multiplier: the noise's standard deviation divided by the sensitivity.
    Multiplier(f64),
    /// The noise at which a count differs from the true count by at most this many rows with 95 % probability.
    CountAccuracy(f64),
    /// The least noise with which a query, or all rounds of an analysis together, cost at most this epsilon.
    Epsilon(f64),
}

impl Noise {
    /// Validates a noise multiplier.
    ///
    /// # Errors
    /// Fails if the value is out of range; the message states the permitted range.
    pub fn multiplier(multiplier: f64) -> Result<Self, &'static str> {
        if (0.1..=1e6).contains(&multiplier) {
            Ok(Self::Multiplier(multiplier))
        } else {
            Err("must be from 0.1 to 1e6, since no agency answers without noise")
        }
    }

    /// Validates a target accuracy in rows.
    ///
    /// # Errors
    /// Fails if the value is out of range; the message states the permitted range.
    pub fn within(rows: f64) -> Result<Self, &'static str> {
        if rows.is_finite() && rows > 0.0 {
            Ok(Self::CountAccuracy(rows))
        } else {
            Err("must be a number of rows above 0")
        }
    }
}

/// The privacy unit of an agency's budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PrivacyUnit {
    /// Single rows.
    Rows,
    /// Persons with all of their rows.
    Persons,
}

/// An agency that is eligible for the query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agency {
    /// The agency's name.
    pub name: String,
    /// The declared number of rows.
    pub records: u64,
    /// Why the agency cannot answer right now, if its node is disconnected or outdated.
    pub absence: Option<&'static str>,
}

/// A compiled query with its eligible and omitted agencies.
#[derive(Debug, Clone)]
pub struct PreparedQuery {
    pub(super) dataset: String,
    /// The periods that the job names.
    pub(super) periods: Vec<Period>,
    /// The agencies that approve small queries automatically, unless the user has chosen the agencies.
    pub(super) standing_set: Option<StandingSet>,
    pub(super) query: QuerySpec,
    /// Hash of the study under which the query runs.
    pub(super) study: Option<String>,
    /// The project in which the query runs.
    pub(super) project: Option<String>,
    /// The eligible agencies, sorted by name.
    pub agencies: Vec<Agency>,
    /// The omitted agencies.
    pub left_out: Vec<OmittedAgency>,
    /// Notes to show with the answer, one line each.
    pub remarks: Vec<String>,
    /// The catalogue entries for this dataset in which an agency publishes its policy limits. The dataset cards are
    /// removed from these copies.
    pub(super) entries_with_limits: Vec<Entry>,
}

impl PreparedQuery {
    /// Compiles a query and selects its agencies from the catalogue. In a project, only agencies that have joined are
    /// eligible; under a study, only those that have approved it. Of the connected agencies, the largest group that
    /// trusts each other is selected.
    ///
    /// # Errors
    /// If the query, project or study is invalid, or no agency is eligible.
    pub fn new(
        project: Option<&ProjectStatus>,
        study: Option<&StudyStatus>,
        subject: &dyn Subject,
        catalogue: &[Entry],
        person: Option<Person>,
        noise: Noise,
    ) -> anyhow::Result<Self> {
        Self::without(&[], project, study, subject, catalogue, person, noise)
    }

    /// Like [`Self::new`], but leaves out the `excluded` agencies first, so that their cards do not shape the query.
    pub(super) fn without(
        excluded: &[OmittedAgency],
        project: Option<&ProjectStatus>,
        study: Option<&StudyStatus>,
        subject: &dyn Subject,
        catalogue: &[Entry],
        person: Option<Person>,
        noise: Noise,
    ) -> anyhow::Result<Self> {
        let table = subject.table();
        let is_wanted = |entry: &&Entry| entry.report.dataset.as_str().eq_ignore_ascii_case(table);
        let mut entries: Vec<&Entry> = catalogue.iter().filter(is_wanted).collect();
        entries.sort_by(|a, b| a.report.agency.as_str().cmp(b.report.agency.as_str()));
        let dataset = entries.first().map(|entry| entry.report.dataset.to_string());
        let dataset = dataset.ok_or_else(|| unknown_table_error(table, catalogue))?;
        if let Some(project) = project {
            project.check_open()?;
            project.check_covers(&dataset, entries.iter().map(|entry| entry.agency()))?;
        }
        if let Some(study) = study {
            study.check_usable_for(table)?;
        }
        let mut left_out = Vec::new();
        let mut cards: Vec<(&Entry, &DatasetCard)> = Vec::new();
        for entry in entries {
            let agency = entry.report.agency.as_str();
            if let Some(omitted) = excluded.iter().find(|omitted| omitted.agency == agency) {
                left_out.push(omitted.clone());
                continue;
            }
            let outside_project =
                project.and_then(|project| project.exclusion_reason(agency, &dataset));
            let exclusion = outside_project.map(|why| (why, ErrorCode::Refused)).or_else(|| {
                Some((study?.exclusion_reason(agency)?, study?.exclusion_code(agency)))
            });
            match (exclusion, &entry.card) {
                (Some((why, code)), _) => {
                    left_out.push(OmittedAgency::new(entry.agency(), why).with_code(code))
                }
                (None, Some(card)) => cards.push((entry, card)),
                (None, None) => {
                    left_out.push(OmittedAgency::new(entry.agency(), "it has published no card"))
                }
            }
        }
        if cards.is_empty() {
            // Report now that no agency is eligible. Compiling the query without any dataset card would instead report
            // a misleading unknown column.
            bail!(shortage_error(&dataset, &[], &left_out));
        }
        let candidates: Vec<&Entry> = cards.iter().map(|(entry, _)| *entry).collect();
        let untrusted = outside_largest_group(&candidates, |entry| entry.absence().is_none());
        cards.retain(|(entry, _)| untrusted.iter().all(|one| one.agency != entry.agency()));
        left_out.extend(untrusted.iter().cloned());
        if cards.len() < MIN_AGENCIES && !untrusted.is_empty() {
            let mut group: Vec<Available<'_>> = Vec::new();
            for (entry, _) in &cards {
                match entry.absence() {
                    Some(why) => left_out.push(OmittedAgency::new(entry.agency(), why)),
                    None => group.push(Available::from(*entry)),
                }
            }
            bail!(shortage_error(&dataset, &group, &left_out));
        }
        let person =
            person.or_else(|| PrivacyUnit::person_of_cards(cards.iter().map(|(_, card)| *card)));
        let privacy_unit = PrivacyUnit::from_cards(&dataset, &cards, person.is_some())?;
        cards.retain(|(entry, card)| {
            let has_same_unit = card.facts.unit == privacy_unit.unit();
            if !has_same_unit {
                let (card_unit, query_unit) = (&card.facts.unit, privacy_unit.unit());
                let why = format!(
                    "its budget protects each {card_unit}, but this query protects each {query_unit}"
                );
                left_out.push(OmittedAgency::new(entry.agency(), why));
            }
            has_same_unit
        });
        cards.retain(|(entry, card)| {
            let columns = card.person.as_ref().zip(person.as_ref().map(|person| &person.column));
            let Some((own, wanted)) = columns.filter(|(own, wanted)| own != wanted) else {
                return true;
            };
            let why =
                format!("it identifies persons by the column {own}, but this query by {wanted}");
            left_out.push(OmittedAgency::new(entry.agency(), why));
            false
        });
        if cards.is_empty() {
            bail!(shortage_error(&dataset, &[], &left_out));
        }
        let all: Vec<&DatasetCard> = cards.iter().map(|(_, card)| *card).collect();
        let accepted_bounds = AcceptedBounds::from_cards(&all, subject.columns());
        cards.retain(|(entry, card)| {
            let exceeded = accepted_bounds.exceeded_by(card);
            left_out.extend(exceeded.map(|name| {
                let why = format!(
                    "the bounds of {name} on its card are far beyond those of other agencies"
                );
                OmittedAgency::new(entry.agency(), why)
            }));
            exceeded.is_none()
        });

        let columns = merge_cards(&cards);
        let noise_multiplier = match noise {
            Noise::Multiplier(multiplier) => multiplier,
            Noise::CountAccuracy(_) | Noise::Epsilon(_) => DEFAULT_NOISE,
        };
        let options = Options { noise_multiplier, person, ..Options::default() };
        let (query, remarks) = subject.compile(&columns, &cards, &options)?;
        let mut agencies = Vec::new();
        for (entry, _) in cards {
            let agency = entry.report.agency.as_str();
            let exclusion =
                query.sources().into_iter().find_map(|name| columns.exclusion_reason(agency, name));
            match exclusion {
                Some(why) => left_out.push(
                    OmittedAgency::new(entry.agency(), why).with_code(ErrorCode::UnknownColumn),
                ),
                None => agencies.push(Agency {
                    name: entry.report.agency.to_string(),
                    records: entry.report.declared_records,
                    absence: entry.absence(),
                }),
            }
        }
        let study = study.map(|study| study.hash.clone());
        let project = project.map(|project| project.name().to_owned());
        let published =
            catalogue.iter().filter(is_wanted).filter(|entry| entry.report.limits.is_some());
        let published =
            published.map(|entry| Entry { report: entry.report.clone(), card: None }).collect();
        let prepared = Self {
            dataset,
            periods: Vec::new(),
            standing_set: None,
            query,
            study,
            project,
            agencies,
            left_out,
            remarks,
            entries_with_limits: published,
        };
        match noise {
            Noise::Multiplier(_) => Ok(prepared),
            Noise::CountAccuracy(rows) => prepared.with_accuracy(rows),
            Noise::Epsilon(epsilon) => prepared.calibrated_for(epsilon),
        }
    }

    /// Names the query's periods, which are all open ones unless any are `named`.
    pub(super) fn in_periods(mut self, named: &[Period], catalogue: &[Entry]) -> Self {
        let agencies = self.eligible_agencies();
        self.periods = periods::choose(named, &self.dataset, &agencies, catalogue);
        if !self.periods.is_empty() {
            self.remarks
                .push(format!("the result covers the records of {}", period::list(&self.periods)));
        }
        self
    }

    /// Sets the noise so that a count is accurate to `rows` rows with 95 % probability.
    fn with_accuracy(mut self, rows: f64) -> anyhow::Result<Self> {
        let connected = self.connected_agencies();
        let count_margin = self.forecast(&connected)?.count_half_width;
        let multiplier = self.query.noise_multiplier * rows / count_margin;
        ensure!(
            (0.1..=1e6).contains(&multiplier),
            UnreachableAccuracy { rows, multiplier, default_rows: count_margin }
        );
        // Round to three significant digits. Rounding adds at most 0.5 %, so the factor 0.995 keeps the result from
        // exceeding the requested noise.
        let digits = format!("{:.2e}", 0.995 * multiplier);
        self.query.noise_multiplier = digits.parse().unwrap_or(multiplier).max(0.1);
        Ok(self)
    }

    /// Returns the same query with the smallest noise multiplier that keeps its privacy cost within `epsilon`.
    fn calibrated_for(mut self, epsilon: f64) -> anyhow::Result<Self> {
        let connected = self.connected_agencies();
        self.query.noise_multiplier = Plan::noise_for_epsilon(
            &self.job(&connected)?,
            &self.declared_records(&connected),
            epsilon,
        )?;
        Ok(self)
    }

    /// Builds the job that queries these agencies.
    ///
    /// # Errors
    /// Fails if there are too few agencies, or the query is too large.
    pub fn job(&self, agencies: &[String]) -> anyhow::Result<JobSpec> {
        if agencies.len() < MIN_AGENCIES {
            bail!(self.shortage_error(agencies));
        }
        let mut job = JobSpec::from_query(self.query.clone(), &self.dataset, agencies, DELTA)?;
        let is_asked =
            |entry: &&Entry| agencies.iter().any(|name| name == entry.report.agency.as_str());
        for entry in self.entries_with_limits.iter().filter(is_asked) {
            entry.raise_colluders(&mut job.secure_aggregation, agencies.len());
        }
        let required = if self.may_be_automatic(agencies) {
            agencies.len()
        } else {
            self.required_survivors(agencies)
        };
        let required = u16::try_from(required).unwrap_or(u16::MAX);
        job.secure_aggregation.min_survivors = job.secure_aggregation.min_survivors.max(required);
        let job = job.in_periods(&self.periods)?;
        let job = match &self.project {
            Some(project) => job.in_project(project)?,
            None => job,
        };
        match &self.study {
            Some(study) => Ok(job.under_study(study)?),
            None => Ok(job),
        }
    }

    /// Forecasts the query's privacy cost and accuracy with these agencies.
    ///
    /// # Errors
    /// As [`PreparedQuery::job`].
    pub fn forecast(&self, agencies: &[String]) -> anyhow::Result<Forecast> {
        let release = self.release(agencies)?;
        Ok(Forecast::new(&self.query, &release, agencies.len())?)
    }

    /// Returns the query's single release (invocation of the privacy mechanism).
    fn release(&self, agencies: &[String]) -> anyhow::Result<Release> {
        self.plan(agencies)?.main().release().cloned().context("the query's plan has no noise")
    }

    /// Returns the plan of the job that queries these agencies.
    ///
    /// # Errors
    /// As [`PreparedQuery::job`].
    pub fn plan(&self, agencies: &[String]) -> anyhow::Result<Plan> {
        Ok(Plan::expected(&self.job(agencies)?, &self.declared_records(agencies), false)?)
    }

    fn declared_records(&self, agencies: &[String]) -> Vec<u64> {
        let records = |name: &String| {
            let agency = self.agencies.iter().find(|agency| agency.name == *name);
            agency.map_or(1, |agency| agency.records.max(1))
        };
        agencies.iter().map(records).collect()
    }
}

impl PrivacyUnit {
    /// Returns `Persons` if a person column is named, and otherwise `Rows`. Fails if most cards give the person as the
    /// privacy unit and no person column is named.
    fn from_cards(
        dataset: &str,
        cards: &[(&Entry, &DatasetCard)],
        has_person_column: bool,
    ) -> anyhow::Result<Self> {
        let persons = Self::are_mostly_persons(cards.iter().map(|(_, card)| *card));
        if persons && !has_person_column {
            bail!(
                "{dataset}: these agencies protect persons and not single rows. Name the column with the person \
                 identifier (--person COLUMN): it must match `person_columns` in their policies; ask the contacts on \
                 their dataset cards"
            );
        }
        Ok(if has_person_column { Self::Persons } else { Self::Rows })
    }

    /// Returns the person column that most cards name, with no limit on rows yet, if most cards protect persons.
    fn person_of_cards<'a>(cards: impl Iterator<Item = &'a DatasetCard> + Clone) -> Option<Person> {
        let protecting = cards.clone().filter(|card| card.facts.unit == Self::Persons.unit());
        let columns: Vec<&String> = protecting.filter_map(|card| card.person.as_ref()).collect();
        let count = |column: &&&String| columns.iter().filter(|other| other == column).count();
        let column =
            columns.iter().max_by_key(count).filter(|_| Self::are_mostly_persons(cards))?;
        Some(Person::new((*column).clone(), None))
    }

    /// Returns whether more of these cards have the person than the record as their privacy unit.
    fn are_mostly_persons<'a>(cards: impl Iterator<Item = &'a DatasetCard>) -> bool {
        let units: Vec<&str> = cards.map(|card| card.facts.unit.as_str()).collect();
        let count = |unit: Self| units.iter().filter(|known| **known == unit.unit()).count();
        count(Self::Persons) > count(Self::Rows)
    }

    /// Returns the unit's name on dataset cards.
    fn unit(self) -> &'static str {
        match self {
            Self::Rows => "record",
            Self::Persons => "person",
        }
    }
}

/// Whether a query on this table has to name the column with the person identifier, because most agencies protect
/// persons and no card names the column.
pub fn protects_persons(table: &str, catalogue: &[Entry]) -> bool {
    PrivacyUnit::are_mostly_persons(cards_of_table(table, catalogue))
        && person_column(table, catalogue).is_none()
}

/// Returns the person column that a table's cards name, if most agencies protect persons.
pub fn person_column(table: &str, catalogue: &[Entry]) -> Option<String> {
    PrivacyUnit::person_of_cards(cards_of_table(table, catalogue)).map(|person| person.column)
}

fn cards_of_table<'a>(
    table: &'a str,
    catalogue: &'a [Entry],
) -> impl Iterator<Item = &'a DatasetCard> + Clone {
    let has_table = move |entry: &&Entry| entry.report.dataset.as_str().eq_ignore_ascii_case(table);
    catalogue.iter().filter(has_table).filter_map(|entry| entry.card.as_ref())
}

/// Returns a warning if a query has enough agencies to run, but fewer than most policies require.
pub fn few_agencies_warning(agencies: usize) -> Option<String> {
    let default_min_survivors = usize::from(DEFAULT_QUERY_SURVIVORS);
    (MIN_AGENCIES..default_min_survivors).contains(&agencies).then(|| {
        format!(
            "only {agencies} agencies are queried, and most policies refuse sums over fewer than \
             {default_min_survivors} (`min_survivors`)"
        )
    })
}

/// Formats a count of agencies.
pub fn format_agency_count(count: usize) -> String {
    if count == 1 { "1 agency".to_owned() } else { format!("{count} agencies") }
}

/// Builds the error for an unknown table, suggesting a similar name.
pub(super) fn unknown_table_error(table: &str, catalogue: &[Entry]) -> CodedError {
    let names = catalogue.iter().map(|entry| entry.report.dataset.as_str());
    let suggestion =
        nearest(table, names).map(|suggestion| format!("; did you mean {suggestion}?"));
    let suggestion = suggestion.unwrap_or_else(|| ".".to_owned());
    ErrorCode::UnknownDataset.error(format!(
        "no agency has a dataset {table}{suggestion} `tributary catalogue search` lists the available datasets"
    ))
}

/// The error for a requested accuracy that no permitted noise multiplier achieves.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("--within {}", self.problem())]
pub struct UnreachableAccuracy {
    /// The requested accuracy of a count, in rows.
    rows: f64,
    /// The noise multiplier that the requested accuracy would need.
    multiplier: f64,
    /// The accuracy of a count with the default noise, in rows.
    default_rows: f64,
}

impl UnreachableAccuracy {
    /// Returns the message without the option name `--within`, for display in a web form.
    pub fn problem(&self) -> String {
        let Self { rows, multiplier, default_rows } = self;
        format!(
            "{rows}: this accuracy needs a noise multiplier of {multiplier:.3}, but the supported range is 0.1 to \
             1e6. With the default of {DEFAULT_NOISE}, a count is accurate to {default_rows:.0} rows"
        )
    }
}
