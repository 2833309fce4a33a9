//! The default query and the default training job, as the aggregator would offer them to this node.
//!
//! Admission control reads no record and sees other agencies only as pinned keys, so placeholders stand for them.

use anyhow::Context;
use toml::{Table, Value};
use tributary_catalogue::{DatasetCard, Purpose};
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_job::period::Period;
use tributary_job::query::QuerySpec;
use tributary_job::spec::{DEFAULT_DELTA, DEFAULT_JOB_EPSILON, DEFAULT_QUERY_NOISE};
use tributary_job::{Job, JobSpec, Manifest, RosterEntry, RunnableJob, WrittenJob};
use tributary_secagg::{Identity, VerifyingKey, hash};

use crate::budget_ledger::ProtectedUnit;
use crate::commands::dataset::unit::mode_of;
use crate::commands::policy::models;
use crate::policy::Policy;

/// The facts from which the default requests on one dataset are built.
pub(super) struct DefaultRequests<'a> {
    pub(super) dataset: &'a str,
    pub(super) declared_records: u64,
    pub(super) unit: ProtectedUnit,
    /// The newest open period. That older ones are spent is no problem.
    pub(super) period: Option<Period>,
    pub(super) card: Option<&'a DatasetCard>,
    pub(super) policy: &'a Policy,
    /// The agencies of the requests, sorted by name.
    pub(super) agencies: &'a [(String, VerifyingKey)],
    /// The number of agencies whose keys this node has pinned.
    pub(super) pinned: usize,
    pub(super) aggregator_key: &'a str,
}

/// Returns the name and key of a placeholder for another agency.
pub(super) fn placeholder(number: usize) -> anyhow::Result<(String, VerifyingKey)> {
    let name = format!("other-agency-{number:04}");
    let seed = hash("tributary/placeholder-agency", &[name.as_bytes()]).0;
    Ok((name, Identity::from_seed(&seed)?.verifying_key()))
}

impl DefaultRequests<'_> {
    /// Returns `SELECT COUNT(*)` with the default noise.
    pub(super) fn query(&self) -> anyhow::Result<RunnableJob> {
        let mut query = serde_json::json!({
            "columns": {}, "tables": [{"rows": true}], "noise_multiplier": DEFAULT_QUERY_NOISE,
            "answer": {"columns": [{"name": "COUNT(*)", "formula": {"rows": {"table": 0}}}]},
        });
        if let Some((fields, column)) = query.as_object_mut().zip(self.person()) {
            fields.insert("person".to_owned(), serde_json::json!({"column": column, "records": 1}));
        }
        let query = serde_json::from_value::<QuerySpec>(query)?.with_current_methods();
        let mut spec = JobSpec::from_query(query, self.dataset, &self.names(), DEFAULT_DELTA)?;
        // The aggregator requires all agencies for a query that may be approved automatically.
        if self.policy.approval.auto.is_some() {
            spec.secure_aggregation.min_survivors = u16::try_from(spec.agencies.len())?;
        }
        self.offered(spec.into())
    }

    /// Returns what the dataset is for, according to its card.
    pub(super) fn purpose(&self) -> Purpose {
        self.card.map(|card| card.codebook().purpose()).unwrap_or_default()
    }

    /// Names the training job.
    pub(super) fn job_title(&self) -> String {
        let epsilon = self.job_epsilon();
        match self.purpose() {
            Purpose::Table => format!("a default training job (trees, epsilon {epsilon})"),
            Purpose::Texts => format!("a tuning job (a small language model, epsilon {epsilon})"),
            Purpose::Pictures => format!("a classifier (a pretrained encoder, epsilon {epsilon})"),
        }
    }

    /// Returns the kind of training job that the dataset is for.
    pub(super) fn training_job(&self) -> anyhow::Result<RunnableJob> {
        let mut file = match self.purpose() {
            Purpose::Table => self.trees()?,
            Purpose::Texts => self.tuning()?,
            Purpose::Pictures => self.classifier()?,
        };
        for (key, value) in [
            ("name", Value::from("default")),
            ("description", "A default job.".into()),
            ("agencies", self.names().into()),
            ("dataset", self.dataset.into()),
            ("privacy.mode", mode_of(self.unit).name().into()),
            ("privacy.epsilon", self.job_epsilon().into()),
            ("privacy.delta", DEFAULT_DELTA.into()),
        ] {
            set(&mut file, key, value);
        }
        if let Some(person) = self.person() {
            set(&mut file, "data.person_column", person.as_str().into());
        }
        let mut spec = WrittenJob::from_toml(&file.to_string())?;
        if self.policy.publish_limits {
            let thresholds = &mut spec.secure_aggregation;
            thresholds.min_survivors = thresholds.min_survivors.max(self.policy.min_survivors);
        }
        self.offered(spec)
    }

    /// Returns the columns that the query reads.
    pub(super) fn query_columns(&self) -> Vec<String> {
        self.person().into_iter().cloned().collect()
    }

    /// Returns the card's columns that the training job reads.
    pub(super) fn job_columns(&self) -> Vec<String> {
        self.shown_columns().take(2).chain(self.person()).cloned().collect()
    }

    /// Returns the epsilon of the training job. Drafts stay within the limits that an agency publishes.
    fn job_epsilon(&self) -> f64 {
        let is_table = self.purpose() == Purpose::Table;
        let usual = if is_table { DEFAULT_JOB_EPSILON } else { models::JOB_EPSILON };
        if self.policy.publish_limits { usual.min(self.policy.max_epsilon_per_job) } else { usual }
    }

    /// Returns the model and the data of a job that trains trees on two columns of the card.
    fn trees(&self) -> anyhow::Result<Table> {
        let mut names = self.shown_columns().map(String::as_str).chain(["outcome?", "predictor?"]);
        let mut column = || names.next().map(Value::from).context("no column");
        let (label, feature) = (column()?, column()?);
        let text = format!(
            "[model]\nfamily = \"trees\"\n\
             [data]\nlabel = {{ column = {label}, positive = \"yes\", negative = \"no\" }}\n\
             features = [{{ kind = \"numeric\", column = {feature}, min = 0.0, max = 1.0 }}]\n"
        );
        Ok(text.parse()?)
    }

    /// Returns the model and the data of a job that tunes a language model on a column of the card.
    fn tuning(&self) -> anyhow::Result<Table> {
        let mut file: Table = include_str!("tuning.toml").parse()?;
        let column = self.shown_columns().next().context("the card has no column")?;
        set(&mut file, "passes", "auto".into());
        set(&mut file, "data.text.column", column.as_str().into());
        Ok(file)
    }

    /// Returns the model and the data of a job that classifies the card's pictures.
    fn classifier(&self) -> anyhow::Result<Table> {
        let mut file: Table = include_str!("classifier.toml").parse()?;
        let mut columns = self.card.iter().flat_map(|card| &card.columns);
        let found = columns.find_map(|(name, column)| Some((name, column.as_pictures(name)?)));
        let (column, (shape, feature)) = found.context("the card has no pictures")?;
        set(&mut file, "model.image", Value::try_from(shape)?);
        set(&mut file, "data.arrays_as_pixels", feature.is_array().into());
        set(&mut file, "data.features", Value::try_from([feature])?);
        if let Some(label) = self.shown_columns().find(|name| *name != column) {
            set(&mut file, "data.label.column", label.as_str().into());
        }
        Ok(file)
    }

    fn shown_columns(&self) -> impl Iterator<Item = &String> {
        let columns = self.card.iter().flat_map(|card| &card.columns);
        let shown =
            columns.filter(move |(name, column)| !column.hidden && Some(*name) != self.person());
        shown.map(|(name, _)| name)
    }

    /// Returns the column that identifies a person, if the budget protects persons.
    fn person(&self) -> Option<&String> {
        let named = self.card.and_then(|card| card.person.as_ref());
        named
            .or(self.policy.person_columns.get(self.dataset))
            .filter(|_| self.unit == ProtectedUnit::Person)
    }

    fn names(&self) -> Vec<String> {
        self.agencies.iter().map(|(name, _)| name.clone()).collect()
    }

    fn offered(&self, mut spec: WrittenJob) -> anyhow::Result<RunnableJob> {
        if let Some(period) = self.period {
            spec = spec.in_periods(&[period])?;
        }
        let (policy, agencies) = (self.policy, self.agencies.len());
        // The aggregator meets the policy's limits only if it can see them.
        if policy.publish_limits {
            let by_fraction = (policy.min_corrupt_fraction * agencies as f64 - 1e-9).ceil() as u16;
            spec.secure_aggregation.tolerate(policy.min_colluders.max(by_fraction), agencies);
        }
        // A node always reports this number, with its pinned keys.
        let unreviewed = policy.approval.unreviewed_colluders(self.pinned);
        spec.secure_aggregation.tolerate(unreviewed, agencies);
        let declared = vec![self.declared_records; self.agencies.len()];
        let spec = spec.resolve(&declared);
        let entry = |(agency, key): &(String, VerifyingKey)| RosterEntry {
            agency: agency.clone(),
            signing_key: key.to_string(),
            declared_records: self.declared_records,
        };
        let job = Job::new(Manifest {
            version: MANIFEST_VERSION,
            spec,
            roster: self.agencies.iter().map(entry).collect(),
            aggregator_key: self.aggregator_key.to_owned(),
            nonce: "doctor".to_owned(),
            start: None,
        })?;
        Ok(RunnableJob::new(job)?)
    }
}

/// Sets a value of a job file by its dotted key.
fn set(table: &mut Table, key: &str, value: Value) {
    match key.split_once('.') {
        Some((section, rest)) => {
            if let Value::Table(section) = table.entry(section).or_insert(Table::new().into()) {
                set(section, rest, value);
            }
        }
        None => _ = table.insert(key.to_owned(), value),
    }
}
