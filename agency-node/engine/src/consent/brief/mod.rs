//! The brief: a plain-language summary of what a job would do at this node, for the data steward who approves it.
//!
//! The brief is derived from the manifest, its plan, the policy, the budget ledger and the pinned keys. The node
//! generates the descriptions itself. Free text comes from the aggregator: for example the job's name, its purpose
//! (except for a query), the texts for the model card and the requester's details.

mod description;
mod study;

use serde::Serialize;
use tributary_catalogue::UnpublishedColumns;
use tributary_dp::{Adversary, Wording};
use tributary_job::period::Period;
use tributary_job::plan::traffic::Traffic;
use tributary_job::plan::{Needs, TableSize};
use tributary_job::spec::printable;
use tributary_job::{Job, Operation, OperationPlan};

use super::columns::{CardLookup, unshown_columns};
use super::error::VersionError;
use super::pins::{PinStatus, fingerprint_of, pin_status};
use super::{ApprovalSummary, Consent, Decision};
use crate::budget_ledger::{
    BudgetLedger, ContinuedJob, JobCost, PeriodBudgets, ProtectedUnit, most_used,
};
use crate::contribution;
use crate::policy::{Policy, resources};

pub use study::{StudyBrief, StudyBudget, TermFit};

/// The summary of a job for a data steward.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct JobBrief {
    /// Always `job`, which distinguishes this brief from that of a study.
    pub kind: &'static str,
    /// The job's hash, hex.
    pub job: String,
    /// The job's name.
    pub name: String,
    /// The purpose stated by the job's author, or a description of the query.
    #[serde(skip)]
    pub purpose: String,
    /// `purpose` as worded in the JSON output, whose wording must not change between versions.
    #[serde(rename = "purpose")]
    pub legacy_purpose: String,
    /// The aggregator's address and the fingerprint of its pinned key.
    pub aggregator: [String; 2],
    /// The aggregator's identifier of the submission. Jobs name no person, but the central team can look up the
    /// submitter by this identifier.
    pub submission: String,
    /// The study that the job names, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub study: Option<NamedStudy>,
    /// The project that the job names, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// Description of the query and of the data released to answer it. Empty for a training job.
    #[serde(skip)]
    pub query_description: Vec<String>,
    /// `query_description` as worded in the JSON output, whose wording must not change between versions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub question: Vec<String>,
    /// The computation.
    pub work: WorkSummary,
    /// The data that is read.
    pub data: DataSummary,
    /// The privacy guarantee.
    pub privacy: PrivacySummary,
    /// The effect on the privacy budget. Absent in privacy mode `none`.
    pub budget: Option<BudgetImpact>,
    /// The participating agencies.
    pub roster: Vec<RosterMember>,
    /// Minimum number of agencies in a sum that can be unmasked.
    pub least_survivors: u16,
    /// Maximum number of colluding agencies for which the noise is calibrated.
    pub colluders: u16,
    /// Descriptions of everything that leaves this node.
    pub leaves: Vec<String>,
    /// The reason why the job violates this agency's policy, if it does.
    pub policy: Option<String>,
    /// The latest decision of this agency's data stewards about the job.
    pub decision: Option<Decision>,
    /// The approvals given so far.
    pub approvals: Vec<ApprovalSummary>,
    /// The requester, if the aggregator has named one. The caller fills it in from the node's state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requester: Option<crate::consent::Requester>,
    /// Number of approvals required.
    pub people: u32,
}

/// The study (data access request) that a job names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NamedStudy {
    /// The study's hash, hex.
    pub hash: String,
    /// The study's title, if this node has the study.
    pub title: Option<String>,
}

/// The computation that a job performs.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct WorkSummary {
    /// Description of the model.
    pub model: String,
    /// Number of model parameters.
    pub parameters: u64,
    /// Names of the personalised tensors, which stay at this node. Empty if all tensors are shared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub personal: Vec<String>,
    /// Hash of the job whose model is the starting point. Absent if training starts from scratch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_job: Option<String>,
    /// Hash of a second job, whose model is evaluated on the same records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compared_job: Option<String>,
    /// The model's total privacy cost in words, if earlier jobs trained it too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub all_stages: Option<String>,
    /// Number of training rounds.
    pub training_rounds: u32,
    /// Whether a round that computes feature statistics precedes training.
    pub statistics: bool,
    /// Local epochs per round, or 0 for one gradient step per round.
    pub local_epochs: u32,
    /// The number of local steps per round if the job states them. `local_epochs` counts the passes that they begin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stated_steps: Option<u32>,
    /// With SCAFFOLD, the number of local steps per round. SCAFFOLD uses this instead of `local_epochs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_steps: Option<u32>,
    /// Description of the fairness gate, if the job has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gate: Option<String>,
    /// The job author's free text for the model card: the intended use and the limitations.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub papers: Vec<String>,
    /// Estimated memory use, in MiB.
    pub memory_mib: u64,
    /// The time, memory and disk for this agency's declared records. Absent for a query.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needs: Option<Needs>,
    /// The bytes that this node sends and receives.
    pub traffic: Traffic,
    /// Estimated seconds per round on one processor core. Absent if the job trains nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds_a_round: Option<f64>,
    /// Seconds per round on records of full length, at the speed of this node's trial. Absent before the trial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub measured_seconds_a_round: Option<f64>,
    /// A warning if the job's noise is too large for it to learn.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The data that a job reads.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct DataSummary {
    /// The dataset.
    pub dataset: String,
    /// The current version of the dataset's file, or the error in determining it.
    pub version: Result<String, VersionError>,
    /// Current number of rows in the dataset's file, if the file is readable.
    pub rows: Option<u64>,
    /// The rounded, public record count.
    pub declared_records: u64,
    /// Columns that are read, with what they are used for.
    pub columns: Vec<String>,
    /// The columns that are read but not shown on the dataset card.
    #[serde(flatten)]
    pub unshown: UnpublishedColumns,
    /// Whether the dataset has a dataset card.
    #[serde(skip)]
    pub has_card: bool,
}

/// The privacy guarantee of a job.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct PrivacySummary {
    /// The privacy mode.
    pub mode: String,
    /// Description of who is protected against which adversary.
    pub promise: String,
    /// The privacy unit. Absent in mode `none`.
    pub unit: Option<String>,
    /// The delta at which the epsilons are computed.
    pub delta: f64,
    /// Each adversary's description with its epsilon. Empty in mode `none`.
    pub epsilon: Vec<(String, f64)>,
    /// A warning if delta is too large.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remark: Option<String>,
    /// A warning that the privacy guarantee does not protect the job's feature bounds and category values, if they were
    /// read from a data table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_covered: Option<String>,
}

/// The effect of a job on the privacy budget.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BudgetImpact {
    /// The periods that the job reads and is charged for. The other fields describe the most used one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub periods: Vec<Period>,
    /// The committed epsilon: what all jobs have spent so far, together with what they have reserved.
    pub committed: f64,
    /// Epsilon committed over all jobs, including this one.
    pub would_be: f64,
    /// The privacy budget's epsilon limit for all jobs over all time.
    pub limit: f64,
    /// Epsilon committed in the last 365 days.
    pub year: f64,
    /// Epsilon committed in the last 365 days, including this job.
    pub year_would_be: f64,
    /// The policy's epsilon limit for 365 days.
    pub year_limit: f64,
    /// The delta at which these epsilons are computed.
    pub delta: f64,
    /// For a query, the fraction of the dataset's total budget that the query may use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share: Option<f64>,
    /// The same effect in shares of the budget, which people are shown.
    pub shares: BudgetShares,
}

impl BudgetImpact {
    /// Names the limits that the job would exceed.
    pub fn exceeded_limits(&self) -> Vec<&'static str> {
        let exceeds_year = self.year_would_be > self.year_limit && self.shares.year_limit < 1.0;
        let limits = [
            (self.would_be > self.limit, "what is left"),
            (exceeds_year, "the policy's yearly limit"),
        ];
        limits.into_iter().filter_map(|(is_exceeded, limit)| is_exceeded.then_some(limit)).collect()
    }
}

/// The effect of a job in shares of the whole privacy budget.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BudgetShares {
    /// The most that the job can cost.
    pub job: f64,
    /// What the job has been charged so far.
    pub charged: f64,
    /// Whether the job holds its reservation, which `left` and `last_year` then include.
    pub is_reserved: bool,
    /// What is neither spent nor reserved.
    pub left: f64,
    /// The budget of each period that the job is charged for.
    #[serde(skip_serializing_if = "PeriodBudgets::is_empty")]
    pub periods: PeriodBudgets,
    /// What is spent or reserved in the last 365 days.
    pub last_year: f64,
    /// What the policy allows in 365 days.
    pub year_limit: f64,
}

/// A member of the roster.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct RosterMember {
    /// The agency.
    pub agency: String,
    /// Fingerprint of its key in this job.
    pub fingerprint: String,
    /// The status of the key: `own`, `pinned` or `unknown`. On a mismatch, the fingerprint of the key that is pinned
    /// instead.
    pub pin: String,
}

/// The inputs from which a brief is built.
pub struct BriefInputs<'a> {
    /// This agency.
    pub agency: &'a str,
    /// The aggregator's address and the fingerprint of its pinned key.
    pub aggregator: [String; 2],
    /// The policy.
    pub policy: &'a Policy,
    /// The budget ledger.
    pub ledger: &'a BudgetLedger,
    /// The agency's decisions so far.
    pub consent: &'a Consent,
    /// Version of the dataset's file.
    pub version: Result<String, VersionError>,
    /// Number of rows in the dataset.
    pub rows: Option<u64>,
    /// The current time.
    pub now: Option<time::OffsetDateTime>,
    /// The dataset's card.
    pub card: CardLookup,
    /// The job's approvals so far.
    pub approvals: Vec<ApprovalSummary>,
}

impl JobBrief {
    /// Builds the brief of a job.
    pub fn new(job: &Job, inputs: &BriefInputs<'_>) -> Self {
        let (manifest, spec, plan) = (job.manifest(), job.spec(), job.plan());
        let (declared_records, own_job) =
            (job.declared_by(inputs.agency), spec.at_agency(inputs.agency));
        let member = |entry: &tributary_job::RosterEntry| RosterMember {
            agency: entry.agency.clone(),
            fingerprint: fingerprint_of(entry),
            pin: match pin_status(inputs.consent, inputs.agency, entry) {
                PinStatus::ThisAgency => "own".into(),
                PinStatus::Pinned => "pinned".into(),
                PinStatus::Unknown => "unknown".into(),
                PinStatus::Mismatch { pinned } => pinned,
            },
        };
        let title = |hash: &String| Some(inputs.consent.studies.get(hash)?.title.clone());
        let study = |hash: &String| NamedStudy { hash: hash.clone(), title: title(hash) };
        let card = inputs.card.as_ref().ok().and_then(Option::as_ref);
        Self {
            kind: "job",
            name: spec.name.clone(),
            purpose: spec.purpose().into_owned(),
            legacy_purpose: spec.legacy_purpose().into_owned(),
            aggregator: inputs.aggregator.clone(),
            submission: printable(&manifest.nonce),
            study: spec.study.as_ref().map(study),
            project: spec.project.clone(),
            query_description: spec.describe_query(),
            question: spec.describe_query_in(Wording::Legacy),
            work: summarise_work(job, declared_records, inputs.policy),
            data: DataSummary {
                dataset: spec.dataset.clone(),
                version: inputs.version.clone(),
                rows: inputs.rows,
                declared_records,
                columns: description::describe_columns(&own_job),
                unshown: unshown_columns(inputs.policy, &own_job, card),
                has_card: card.is_some(),
            },
            privacy: summarise_privacy(job),
            budget: budget_impact(job, inputs),
            roster: manifest.roster.iter().map(member).collect(),
            least_survivors: plan.thresholds.u_min,
            colluders: plan.thresholds.corrupt,
            leaves: describe_disclosures(job),
            policy: inputs
                .policy
                .check(job, inputs.agency)
                .err()
                .map(|refusal| refusal.to_string()),
            decision: inputs.consent.decisions.get(&job.hash().to_string()).cloned(),
            approvals: inputs.approvals.clone(),
            requester: None,
            people: inputs.policy.approval.people,
            job: job.hash().to_string(),
        }
    }
}

fn summarise_work(job: &Job, declared_records: u64, policy: &Policy) -> WorkSummary {
    let (spec, plan) = (job.spec(), job.plan());
    let table = TableSize::upper_bound(declared_records);
    WorkSummary {
        model: description::describe_model(spec),
        parameters: plan.full_layout().total() as u64,
        personal: plan.personal_names(),
        from_job: job.manifest().start.as_ref().map(|start| start.job.clone()),
        compared_job: job.spec().compared_with.as_ref().map(|other| other.job.clone()),
        all_stages: job
            .model_total()
            .ok()
            .flatten()
            .map(|total| format!("privacy of the model with all its stages: {total}")),
        training_rounds: spec.training.rounds - plan.schedule.training_rounds_in(plan.first_round),
        statistics: plan.schedule.statistics && plan.first_round == 0,
        local_epochs: spec.training.local.map_or(0, |local| local.passes_over(declared_records)),
        stated_steps: spec.training.local.and_then(|local| local.steps),
        local_steps: plan.main().local_steps,
        gate: description::describe_gate(spec),
        papers: description::describe_card_texts(spec),
        memory_mib: resources::memory_mib(job, declared_records, policy),
        needs: resources::needs(job, &table, policy, None),
        traffic: job.plan().traffic(),
        seconds_a_round: resources::round_seconds(
            job,
            Operation::is_training,
            &table,
            policy,
            None,
        ),
        measured_seconds_a_round: None,
        warning: plan.learning_warning(spec),
    }
}

fn summarise_privacy(job: &Job) -> PrivacySummary {
    let (spec, plan) = (job.spec(), job.plan());
    let epsilon_against = |adversary: Adversary| {
        let guarantee = plan.privacy.as_ref()?.guarantee(adversary).ok()?;
        let description = match job.wording() {
            Wording::Legacy => adversary.legacy_description(),
            Wording::Standard => adversary.description(),
        };
        Some((description.to_owned(), guarantee.epsilon.epsilon))
    };
    PrivacySummary {
        mode: spec.privacy.mode.name().to_owned(),
        promise: spec.privacy.mode.guarantee_in(job.wording()).to_owned(),
        unit: ProtectedUnit::from_job(spec, plan.main().version).map(|unit| unit.to_string()),
        delta: spec.privacy.delta,
        epsilon: Adversary::ALL.into_iter().filter_map(epsilon_against).collect(),
        remark: job.delta_warning(),
        not_covered: spec.data.bounds_from.warning_with_remedy(),
    }
}

fn budget_impact(job: &Job, inputs: &BriefInputs<'_>) -> Option<BudgetImpact> {
    let (spec, plan, hash) = (job.spec(), job.plan(), job.hash().to_string());
    let privacy = plan.privacy.as_ref()?;
    let spare_attempts = plan.reserved_spare_attempts();
    let cost = JobCost::from_privacy(
        privacy,
        ProtectedUnit::from_job(spec, plan.main().version)?,
        spare_attempts,
    )
    .ok()?;
    let cost =
        JobCost { continues: ContinuedJob::from_job(job), periods: spec.periods.clone(), ..cost };
    let accounts = inputs.ledger.charged_accounts(&spec.dataset, &hash, &cost).ok()?;
    let last_year =
        accounts.iter().map(|account| account.share_of_last_year(inputs.now)).fold(0.0, f64::max);
    let account = most_used(accounts)?;
    let status = account.status();
    let year = inputs.ledger.yearly_spending(&spec.dataset, &hash, Some(&cost), inputs.now)?;
    let periods = inputs.ledger.period_filter(job).ok()?.map(|filter| filter.periods);
    let periods = periods.unwrap_or_default();
    let mut charged = inputs.ledger.period_budgets(&spec.dataset);
    charged.retain(|period, _| periods.contains(period));
    let shares = BudgetShares {
        job: account.fraction_of_limit(&cost).min(f64::MAX),
        charged: account.job_spending(&hash).share,
        is_reserved: account.open.contains_key(&hash),
        left: status.share_left,
        periods: charged,
        last_year,
        year_limit: account.limit.share_of_epsilon(inputs.policy.max_epsilon_per_year).min(1.0),
    };
    Some(BudgetImpact {
        periods,
        shares,
        committed: status.committed,
        would_be: inputs.ledger.epsilon_after_job(&spec.dataset, &hash, &cost)?,
        limit: status.limit,
        year: year.committed,
        year_would_be: year.committed_with_job,
        year_limit: inputs.policy.max_epsilon_per_year,
        delta: status.delta,
        share: spec
            .query
            .as_ref()
            .and_then(|_| inputs.ledger.share_of_budget(&spec.dataset, &cost)),
    })
}

/// Says who receives a model, for the requests of jobs and studies.
pub const MODEL_RECIPIENTS: &str = "the agencies that take part in a job receive its model. Outside a project, every other \
    present or later member of the federation receives it too, unless it has no differential privacy, or a dataset's marking \
    or terms of use limit who may use it";

/// Lists everything that would leave this node during the job, for the data steward.
fn describe_disclosures(job: &Job) -> Vec<String> {
    let plan = job.plan();
    let describe_release =
        |planned: &OperationPlan| contribution::describe_disclosure(plan, planned);
    let mut disclosures: Vec<String> = plan.releases().map(describe_release).collect();
    let noise = match plan.privacy {
        Some(_) => "with this node's share of noise added",
        None => "without any noise: only secure aggregation hides it",
    };
    disclosures.push(format!(
        "each vector above is sent {noise}; only sums over at least {} agencies are unmasked, and those are public in the \
         federation",
        plan.thresholds.u_min
    ));
    // An operation that publishes numbers for each agency separately also reveals the agency's noisy counts by group.
    let by_group = plan.releases().any(|planned| planned.operation.is_by_agency());
    let noisy_counts_note = match (by_group, job.spec().query.is_some()) {
        (true, _) => " and the noisy counts by group above",
        (false, true) => " and the noisy counts above",
        (false, false) => "",
    };
    disclosures.push(format!(
        "keys, signatures, shares of random seeds, status codes and timings; no record, no cell value, and no row \
         count except the declared one{noisy_counts_note}"
    ));
    if !job.spec().is_query() && !job.spec().only_evaluates() {
        disclosures.push(MODEL_RECIPIENTS.to_owned());
    }
    if job.spec().card.as_ref().is_some_and(|card| card.name_agencies) {
        disclosures.push(
            "to recipients of the model: this agency's name, its declared record count and the dataset card"
                .to_owned(),
        );
    }
    disclosures
}
