//! Reports a job's cost before it runs: thresholds, noise, epsilon against each adversary, and upload size.
//!
//! The plan is derived from the job file exactly as every party derives it.

use std::fmt;

use serde::{Serialize, Serializer};
use tributary_dp::Adversary;
use tributary_job::fairness::{Gate, GateSpec, Metric};
use tributary_job::plan::traffic::Traffic;
use tributary_job::plan::{Needs, TableSize, describe_mib};
use tributary_job::spec::PrivacyMode;
use tributary_job::{JobSpec, Operation, OperationPlan, Plan, PlanError};
use tributary_render::{Section, Table, format_sections};
use tributary_secagg::CHUNK_LANES;

use crate::tuning_plan::TuningPlan;

/// The declared record count that is assumed for each agency if the agencies' own counts are unknown.
pub const ASSUMED_RECORDS: u64 = 10_000;

/// A job's plan in numbers.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct PlanReport {
    /// The job's name.
    pub job: String,
    /// Each agency's name and declared record count.
    pub agencies: Vec<(String, u64)>,
    /// C, the number of colluding agencies that the protocol tolerates.
    pub corrupt: u16,
    /// Number of signatures that make a quorum.
    pub quorum: u16,
    /// Minimum number of survivors whose sum is unmasked.
    pub min_survivors: u16,
    /// Number of rounds, including the statistics round.
    pub rounds: u32,
    /// Number of attempts for which privacy budget is reserved.
    pub attempts: u32,
    /// Number of evaluation rounds and maximum number of attempts for all of them together; absent if the job has no
    /// evaluation rounds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evaluations: Option<[u32; 2]>,
    /// Number of model parameters.
    pub parameters: usize,
    /// Number of personalised parameters, which stay at the agencies.
    #[serde(skip_serializing_if = "is_zero")]
    pub personal: usize,
    /// The constant B that a summed gradient is divided by, in records.
    pub batch: f64,
    /// Bytes of one agency's vector in a training round, without the small overhead of protocol
    /// messages.
    pub vector_bytes: usize,
    /// The bytes that each agency sends and receives.
    pub traffic: Traffic,
    /// Number of chunks in which the vector is uploaded.
    pub chunks: usize,
    /// The noise of each operation's releases; absent in mode `none`, and for operations that the job does not run.
    #[serde(flatten, serialize_with = "serialize_by_operation")]
    pub noise: Vec<(Operation, Option<NoiseReport>)>,
    /// The time, memory and disk at the agency with the most work; absent for a query.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub largest_agency: Option<Needs>,
    /// Why real nodes may refuse the job.
    #[serde(skip)]
    memory_warning: Option<String>,
    /// Why the job uses less than its target epsilon.
    #[serde(skip)]
    epsilon_warning: Option<String>,
    /// Estimated memory, time and noise for fine-tuning a pretrained language model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tuning: Option<TuningPlan>,
    /// The number of held-out records needed by each criterion of the fairness gate.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gate: Vec<GateReport>,
    /// What a key would save, or that the job needs unchanged tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub split: Option<String>,
    /// Privacy mode.
    pub mode: PrivacyMode,
    /// Target delta; 0 in mode `none`.
    pub delta: f64,
    /// Epsilon of the whole job against each adversary, assuming that all reserved attempts are used; empty in mode
    /// `none`.
    pub epsilon: Vec<AdversaryReport>,
}

fn is_zero(parameters: &usize) -> bool {
    *parameters == 0
}

/// Serialises the noise by operation name. An operation without noise is omitted if it is an evaluation, query or
/// fairness comparison, and is null otherwise.
fn serialize_by_operation<S: Serializer>(
    noise: &[(Operation, Option<NoiseReport>)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let optional =
        |kind: &Operation| kind.is_evaluation() || kind.is_query() || kind.compares_groups();
    let named = noise.iter().filter(|(kind, noise)| noise.is_some() || !optional(kind));
    serializer.collect_map(named.map(|(kind, noise)| (kind.name(), noise)))
}

/// Noise of one kind of release.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct NoiseReport {
    /// The accounted noise multiplier z: the standard deviation of the honest agencies' noise divided by the
    /// sensitivity.
    pub noise_multiplier: f64,
    /// Standard deviation of one agency's noise, in quantised (integer) units.
    pub sigma_local: f64,
    /// Standard deviation of the noise per coordinate of the sum over all n agencies: `sigma_local * sqrt(n) / scale`.
    /// For training, this is also divided by `PlanReport::batch`.
    pub sigma_average: f64,
    /// Quantisation scale: integer units per real unit.
    pub scale: f64,
    /// L2 sensitivity in integer units.
    pub sensitivity: f64,
    /// Poisson sampling rate.
    pub sampling_rate: f64,
}

/// The number of held-out records needed by one criterion of the fairness gate.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct GateReport {
    /// The compared metric.
    pub metric: Metric,
    /// The column of the sensitive attribute that defines the groups.
    pub by: String,
    /// Held-out records needed per group, counting only those to which the metric applies.
    pub records: f64,
}

/// The privacy guarantee against one adversary.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct AdversaryReport {
    /// The adversary.
    pub adversary: Adversary,
    /// Number of noise shares unknown to the adversary.
    pub honest_shares: u16,
    /// Epsilon; absent if no guarantee against this adversary can be computed.
    pub epsilon: Option<f64>,
}

/// [`NoiseReport::sigma_average`] of a kind of release.
fn noise_of_sum(plan: &Plan, operation: &OperationPlan) -> Option<f64> {
    let divisor = if operation.operation.is_training() { plan.batch } else { 1.0 };
    let release = operation.release()?;
    Some(
        release.share_deviation() * f64::from(plan.thresholds.n).sqrt() / (release.scale * divisor),
    )
}

impl PlanReport {
    /// Builds the report for a job. `declared` holds the declared record counts, in the order of the job's agencies.
    ///
    /// # Errors
    /// If no plan can be derived; the message names the section of the job file to change.
    pub fn new(spec: &JobSpec, declared: &[u64]) -> Result<Self, PlanError> {
        Self::for_tables(spec, declared, &[])
    }

    /// Like [`Self::new`]. `tables` holds the sizes of the agencies' tables, or nothing if they are unknown.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn for_tables(
        spec: &JobSpec,
        declared: &[u64],
        tables: &[TableSize],
    ) -> Result<Self, PlanError> {
        let plan = Plan::expected(spec, declared, false)?;
        let thresholds = plan.thresholds;
        let shared_parameters = plan.layout.total();
        let main = plan.main();
        // Trees and queries send sums of statistics, whereas other jobs send a value for each shared parameter.
        let sends_sums = plan.grows_trees() || main.operation.is_query();
        let vector_len = if sends_sums {
            main.vector_len as usize
        } else {
            shared_parameters * main.lanes_per_value()
        };
        let noise = |operation: &OperationPlan| {
            operation.release().map(|release| NoiseReport {
                noise_multiplier: release.parameters.noise_multiplier,
                sigma_local: release.sigma_local,
                sigma_average: noise_of_sum(&plan, operation).unwrap_or_default(),
                scale: release.scale,
                sensitivity: release.sensitivity,
                sampling_rate: operation.sampling_rate(),
            })
        };
        let against = |adversary: Adversary| {
            plan.privacy.as_ref().map(|privacy| AdversaryReport {
                adversary,
                honest_shares: adversary.honest_shares(&privacy.main.release),
                epsilon: privacy.guarantee(adversary).ok().map(|g| g.epsilon.epsilon),
            })
        };
        let gate_report = |(line, records): (&GateSpec, f64)| GateReport {
            metric: line.metric,
            by: line.by.clone(),
            records: records.ceil(),
        };
        // Fail if the epsilon for the budget ledger cannot be computed.
        plan.epsilon()?;
        Ok(Self {
            job: spec.name.clone(),
            agencies: spec.agencies.iter().cloned().zip(declared.iter().copied()).collect(),
            corrupt: thresholds.corrupt,
            quorum: thresholds.quorum,
            min_survivors: thresholds.u_min,
            rounds: plan.rounds,
            attempts: plan.releases().map(|planned| planned.attempts).sum(),
            evaluations: plan
                .releases()
                .find(|planned| planned.operation.is_evaluation())
                .map(|planned| [plan.schedule.evaluations, planned.attempts]),
            parameters: plan.full_layout().total(),
            personal: plan.full_layout().total() - shared_parameters,
            largest_agency: Needs::of_largest(spec, &plan, declared, tables),
            memory_warning: declared
                .iter()
                .max()
                .and_then(|largest| plan.memory_warning(spec, *largest, None)),
            epsilon_warning: plan.epsilon_warning(spec),
            tuning: TuningPlan::new(spec, &plan, declared, tables),
            gate: plan.gate.iter().flat_map(Gate::min_records).map(gate_report).collect(),
            split: plan.describe_split(spec, declared, false),
            mode: spec.privacy.mode,
            batch: plan.batch,
            vector_bytes: main.lanes().packed_bytes(vector_len),
            traffic: plan.traffic(),
            chunks: vector_len.div_ceil(CHUNK_LANES),
            noise: Operation::ALL
                .map(|kind| (kind, plan.for_operation(kind).and_then(noise)))
                .to_vec(),
            delta: plan.privacy.as_ref().map_or(0.0, |p| p.delta),
            epsilon: Adversary::ALL.into_iter().filter_map(against).collect(),
        })
    }
}

impl PlanReport {
    /// Returns the sections of the human-readable report.
    pub fn sections(&self) -> Vec<Section> {
        let n = self.agencies.len();
        let records: u64 = self.agencies.iter().map(|(_, records)| records).sum();
        let job = Section::new("The job")
            .with_subject(&format!("job {}: {n} agencies, {records} declared records", self.job))
            .paragraph(format!("mode {:?}: {}", self.mode.name(), self.mode.guarantee()));
        let aggregation = Section::new("Secure aggregation").facts([
            ("unmasking sums needs at least", format!("{} of {n} agencies", self.min_survivors)),
            ("colluding agencies tolerated", self.corrupt.to_string()),
            ("quorum", format!("{} signatures", self.quorum)),
        ]);
        let noise =
            self.noise.iter().filter_map(|(kind, noise)| Some(noise.as_ref()?.section(*kind)));
        let tuning = self.tuning.iter().map(TuningPlan::section);
        let leading_sections = [job, aggregation, self.training()]
            .into_iter()
            .chain(self.needs_section())
            .chain(tuning)
            .chain(noise);
        leading_sections.chain(self.fairness_section()).chain([self.privacy_section()]).collect()
    }

    fn needs_section(&self) -> Option<Section> {
        let needs = self.largest_agency?;
        let section = Section::new("Work at the largest agency").facts([
            ("time on one processor core", needs.describe_time()),
            ("memory", describe_mib(needs.memory_mib)),
            ("disk", describe_mib(needs.disk_mib)),
        ]);
        Some(section.warn(self.memory_warning.clone()))
    }

    fn training(&self) -> Section {
        let personal = (self.personal > 0).then(|| self.personal.to_string());
        let evaluations =
            self.evaluations.map(|[n, max_attempts]| format!("{n}, up to {max_attempts} attempts"));
        let (bytes, chunks) = (self.vector_bytes, self.chunks);
        let plural = if chunks == 1 { "" } else { "s" };
        Section::new("Training").facts([
            ("model parameters", self.parameters.to_string()),
            ("personalised parameters", personal.unwrap_or_default()),
            ("secure rounds", self.rounds.to_string()),
            ("attempts reserved in budget", self.attempts.to_string()),
            ("evaluation rounds", evaluations.unwrap_or_default()),
            ("records per round, on average", format!("{:.0}", self.batch)),
            ("vector per agency and round", format!("{bytes} bytes in {chunks} chunk{plural}")),
            ("network", self.traffic.describe()),
        ])
    }

    fn fairness_section(&self) -> Option<Section> {
        let line = |GateReport { metric, by, records }: &GateReport| {
            let kind = match metric.label() {
                Some(true) => " with a positive label",
                Some(false) => " with a negative label",
                None => "",
            };
            format!("{records}{kind}, for the {} by {by:?}", metric.name().replace('_', " "))
        };
        let section = Section::new("Fairness gate")
            .paragraph("Held-out records that each group needs; with fewer, no model can pass the fairness gate")
            .list(self.gate.iter().map(line));
        (!self.gate.is_empty()).then_some(section)
    }

    fn privacy_section(&self) -> Section {
        let section = Section::new("Privacy");
        if self.epsilon.is_empty() {
            return section.warn(["mode \"none\": NO differential privacy"]);
        }
        let row = |line: &AdversaryReport| {
            let epsilon = line.epsilon.map_or("no guarantee".to_owned(), |e| format!("{e:.3}"));
            [epsilon, line.honest_shares.to_string(), line.adversary.description().to_owned()]
        };
        let table = Table::new_text(
            "Epsilon by adversary",
            ["epsilon", "noise shares hidden from adversary", "adversary"],
        );
        section
            .paragraphs(self.split.clone())
            .paragraph(format!("epsilon of the whole job at delta {:e}", self.delta))
            .table(Table { numeric_columns: 0..2, ..table.rows(self.epsilon.iter().map(row)) })
            .warn(self.epsilon_warning.clone())
    }
}

impl NoiseReport {
    fn section(&self, kind: Operation) -> Section {
        let sigma =
            if kind.is_training() { "sigma in the average gradient" } else { "sigma in the sums" };
        Section::new(format!("Noise of each {} release", kind.name())).facts([
            ("noise multiplier z", format!("{:.3}", self.noise_multiplier)),
            ("sampling rate q", self.sampling_rate.to_string()),
            ("sigma of an agency's noise", format!("{:.1} integer units", self.sigma_local)),
            ("sensitivity", format!("{:.1} integer units", self.sensitivity)),
            (sigma, format!("{:.3e}", self.sigma_average)),
        ])
    }
}

impl fmt::Display for PlanReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(format_sections(&self.sections()).trim_end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    const JOB: &str = include_str!("../../scenarios/toy-job.toml");

    #[test]
    fn report_has_thresholds_rounds_and_epsilon_per_adversary() {
        let spec = JobSpec::from_toml(JOB).unwrap();
        let report = PlanReport::new(&spec, &[6000, 4500, 3000, 1500, 600]).unwrap();
        assert_eq!((report.corrupt, report.quorum, report.min_survivors), (1, 4, 4));
        // The 40 training rounds reserve one attempt each, and the statistics round reserves three.
        assert_eq!((report.rounds, report.attempts), (41, 43));
        // These are the weights and biases for seven inputs, eight hidden units and one output.
        assert_eq!(report.parameters, 7 * 8 + 8 + 8 + 1);
        // The adversaries are ordered from weakest to strongest. Index 2 is the aggregator with colluding agencies.
        let epsilon: Vec<_> = report.epsilon.iter().map(|a| a.epsilon.unwrap()).collect();
        assert!(epsilon.windows(2).all(|w| w[0] < w[1]), "{epsilon:?}");
        assert!(
            epsilon[2] <= 2.0 && epsilon[2] > 1.9,
            "the charged epsilon meets the target: {epsilon:?}"
        );
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(json["training"]["sampling_rate"], 0.1);
        let text = report.to_string();
        assert!(
            text.contains("at least  4 of 5") && text.contains("(charged to the budget)"),
            "{text}"
        );
    }

    #[test]
    fn report_gives_the_records_a_fairness_gate_needs_per_group() {
        let groups =
            "[[data.groups]]\ncolumn = \"kind\"\nvalues = [\"red\", \"green\"]\n\n[evaluation]\n";
        let line = "metric = \"true_positive_rate\"\nby = \"kind\"\ndifference = 0.1\n";
        let spec =
            JobSpec::from_toml(&format!("{JOB}\n{groups}\n[[fairness.gate]]\n{line}")).unwrap();
        let report = PlanReport::new(&spec, &[6000, 4500, 3000, 1500, 600]).unwrap();
        let [GateReport { records, .. }] = report.gate[..] else { panic!("{report}") };
        assert!(records > 50.0, "{records}");
        let expected =
            format!("{records} with a positive label, for the true positive rate by \"kind\"");
        assert!(report.to_string().contains(&expected), "{report}");
    }

    #[test]
    fn each_agency_needs_one_declared_record_count() {
        let spec = JobSpec::from_toml(JOB).unwrap();
        let error = PlanReport::new(&spec, &[1, 2]).unwrap_err().to_string();
        assert!(error.contains("2 declared record counts for 5 agencies"), "{error}");
    }

    #[test]
    fn mode_none_warns_that_there_is_no_differential_privacy() {
        let text = JOB.replace("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"");
        let report = PlanReport::new(&JobSpec::from_toml(&text).unwrap(), &[9; 5]).unwrap();
        assert!(report.epsilon.is_empty());
        assert!(report.to_string().contains("NO differential privacy"));
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!((&json["statistics"], &json["training"]), (&Value::Null, &Value::Null));
        assert!(json.get("statistics").is_some() && json.get("evaluation").is_none());
    }
}
