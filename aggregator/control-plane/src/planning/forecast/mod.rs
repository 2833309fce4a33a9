//! Predicts which agencies would refuse a training job, query or analysis, from the agencies' dataset cards and
//! published limits, and from the epsilon limits of the job's study and project.
//!
//! The result is advisory: agencies enforce their own policies, including unpublished limits.

mod cost;
mod spending;
#[cfg(test)]
mod tests;

use tributary_catalogue::{Budget, Limits};
use tributary_daemon::process::ErrorCode;
use tributary_dp::Unit;
use tributary_job::period::{self, Period};
use tributary_job::{JobSpec, Plan};

use self::cost::{ComposedCost, CostCalculator};
pub use self::spending::Spending;
use crate::catalogue::Entry;
use crate::jobs::omitted_settings::short_list;
use crate::planning::selection::OmittedAgency;

/// The budget that is assumed where an agency publishes none: the default of `dataset add`.
const DEFAULT_BUDGET: Budget = Budget { epsilon: 4.0, delta: 1e-6, remaining: None };

/// A budget with a large delta, which gives a lower bound on a job's epsilon. A job that exceeds a limit even at this
/// delta also exceeds it at the smaller deltas that agencies use in practice.
const LENIENT_BUDGET: Budget = Budget { delta: 1e-4, ..DEFAULT_BUDGET };

/// A refusal counts as certain only if the predicted privacy cost exceeds the limit by more than this fraction. The
/// prediction is inexact because an agency's budget may have been lowered, or the job may get an older manifest
/// version.
const TOLERANCE: f64 = 1e-3;

/// The limit on the total epsilon of all jobs of a study or a project.
#[derive(Debug, Clone)]
pub struct Allowance {
    /// The display name, such as `study 0123456789ab`.
    pub name: String,
    /// The epsilon limit.
    pub epsilon: f64,
    /// The budget that the study's or project's other jobs have spent.
    pub spending: Spending,
}

/// A reason for which one agency would refuse a job.
#[derive(Debug, Clone, PartialEq)]
pub struct Finding {
    /// The agency.
    pub agency: String,
    /// A message that states the limit, the job's conflicting setting or cost, and any remedy.
    pub text: String,
    /// False if the agency might still accept the job: the finding is an estimate, or the agency's published limits may
    /// be outdated.
    pub is_certain: bool,
    /// If a smaller epsilon would avoid the refusal, the approximate factor to multiply the job's epsilon by.
    pub epsilon_factor: Option<f64>,
    /// Whether the job has fewer agencies than the policy requires in a sum.
    pub needs_more_agencies: bool,
    /// The policy's setting that the job violates, if the finding is about one.
    pub limit: Option<&'static str>,
}

/// Returns all predicted reasons for the job's agencies to refuse it. `entries` may include other datasets and
/// agencies.
pub fn findings(
    spec: &JobSpec,
    plan: &Plan,
    entries: &[Entry],
    allowances: &[Allowance],
) -> Vec<Finding> {
    let mut pricer = CostCalculator::new(plan);
    let epsilon = plan.epsilon().ok().flatten().map(|planned| planned.epsilon);
    let members = entries.iter().filter(|entry| {
        entry.report.dataset.as_str() == spec.dataset
            && spec.agencies.iter().any(|agency| agency == entry.agency())
    });
    let largest = members.map(|entry| entry.report.declared_records).max().unwrap_or(0);
    let mut all_findings = Vec::new();
    for agency in &spec.agencies {
        let entry = entries.iter().find(|entry| {
            entry.report.agency.as_str() == agency && entry.report.dataset.as_str() == spec.dataset
        });
        let limits = entry.and_then(Entry::limits);
        let mut agency_findings = Vec::new();
        agency_findings.extend(
            entry.and_then(|entry| privacy_unit_mismatch(spec, entry)).map(Finding::certain),
        );
        agency_findings.extend(
            entry.and_then(|entry| entry.refusal_of_periods(&spec.periods)).map(Finding::certain),
        );
        if let Some(limits) = &limits {
            let records = entry.map_or(0, |entry| entry.report.declared_records);
            let violations = limits.violations(spec, plan, epsilon, records).into_iter();
            let is_too_small = limits.min_survivors > plan.thresholds.n;
            agency_findings.extend(violations.map(|one| Finding {
                needs_more_agencies: is_too_small && one.key == "min_survivors",
                limit: Some(one.key),
                ..Finding::certain(format!("{} ({})", one.text, one.key))
            }));
            agency_findings.extend(over_budget(&mut pricer, limits, &spec.periods));
        }
        agency_findings.extend(entry.and_then(|entry| too_few_colluders(spec, plan, entry)));
        agency_findings.extend(entry.and_then(|entry| unpinned_keys(spec, entry)));
        agency_findings.extend(over_memory(spec, plan, entry, largest));
        // A disconnected node may reconnect with a different policy.
        let is_disconnected = entry.is_some_and(|entry| entry.report.away);
        agency_findings.iter_mut().for_each(|finding| finding.is_certain &= !is_disconnected);
        let budget = limits.and_then(|limits| limits.budget);
        agency_findings.extend(
            allowances.iter().filter_map(|one| over_allowance(&mut pricer, one, agency, budget)),
        );
        all_findings.extend(
            agency_findings
                .into_iter()
                .map(|finding| Finding { agency: agency.clone(), ..finding }),
        );
    }
    all_findings
}

/// Formats one line per distinct finding, listing the agencies that it applies to.
pub fn format_findings<'a>(findings: impl Iterator<Item = &'a Finding>) -> Vec<String> {
    let pairs = findings.map(|finding| (finding.text.as_str(), finding.agency.as_str()));
    let groups = crate::studies::catalogue_text::group_by_key(pairs).into_iter();
    groups.map(|(text, agencies)| format!("at {}: {text}", short_list(&agencies))).collect()
}

/// Returns the code of the error for a job with these findings and `other_refusals`. The budget is the cause only if
/// nothing else is certain to stop the job.
pub fn refusal_code<'a>(
    findings: impl IntoIterator<Item = &'a Finding>,
    other_refusals: &[String],
) -> ErrorCode {
    let mut certain = findings.into_iter().filter(|finding| finding.is_certain);
    let is_about_cost = |finding: &Finding| {
        finding.epsilon_factor.is_some() || finding.limit == Some("max_epsilon_per_job")
    };
    if other_refusals.is_empty() && certain.all(is_about_cost) {
        ErrorCode::BudgetExceeded
    } else {
        ErrorCode::Refused
    }
}

/// Returns the agencies whose published limits refuse a job, each with the reason. If any agency refuses for a reason
/// other than its budget, only such refusals are returned, because they do not change as budgets are spent. A job with
/// too few agencies is not counted as refused.
pub fn refusing_agencies(spec: &JobSpec, plan: &Plan, entries: &[Entry]) -> Vec<OmittedAgency> {
    let mut found = findings(spec, plan, entries, &[]);
    found.retain(|finding| finding.is_certain && !finding.needs_more_agencies);
    if found.iter().any(|finding| finding.epsilon_factor.is_none()) {
        found.retain(|finding| finding.epsilon_factor.is_none());
    }
    let pairs = found.iter().map(|finding| (finding.agency.as_str(), finding));
    let omit = |(agency, own): (&str, Vec<&Finding>)| {
        let texts: Vec<&str> = own.iter().map(|finding| finding.text.as_str()).collect();
        OmittedAgency::new(agency, format!("it would refuse: {}", texts.join("; ")))
            .with_code(refusal_code(own, &[]))
    };
    crate::studies::catalogue_text::group_by_key(pairs).into_iter().map(omit).collect()
}

impl Finding {
    pub(super) fn certain(text: String) -> Self {
        Self {
            agency: String::new(),
            text,
            is_certain: true,
            epsilon_factor: None,
            needs_more_agencies: false,
            limit: None,
        }
    }

    fn too_costly(text: &str, is_certain: bool, factor: f64) -> Self {
        let text = format!("{text}: lower the job's epsilon, or use more noise");
        Self { is_certain, epsilon_factor: Some(factor), ..Self::certain(text) }
    }
}

/// Returns a finding if the job needs more memory than the agency allows. It is uncertain, because the agency's hardware is not
/// public. `largest` is the largest count that an agency of the job declares.
fn over_memory(
    spec: &JobSpec,
    plan: &Plan,
    entry: Option<&Entry>,
    largest: u64,
) -> Option<Finding> {
    let capacity = entry.and_then(Entry::limits).and_then(|limits| limits.capacity);
    let declared = entry.map_or(largest, |entry| entry.report.declared_records);
    let text = plan.memory_warning(spec, declared, capacity)?;
    Some(Finding { is_certain: false, ..Finding::certain(text) })
}

/// Returns an uncertain finding if the job waits for a data steward because it tolerates too few colluders.
fn too_few_colluders(spec: &JobSpec, plan: &Plan, entry: &Entry) -> Option<Finding> {
    let (tolerated, required) = (plan.thresholds.corrupt, entry.unreviewed_colluders());
    (tolerated < required).then(|| {
        let mut raised = spec.secure_aggregation.clone();
        raised.tolerate(required, spec.agencies.len());
        let remedy = if raised == spec.secure_aggregation {
            format!("include at least {} agencies", 2 * u32::from(required))
        } else {
            format!("set secure_aggregation.corrupt_fraction = {}", raised.corrupt_fraction)
        };
        let text = format!(
            "a data steward must approve this job, because it tolerates {tolerated} colluding agencies instead of \
             {required}: to avoid that, {remedy}"
        );
        Finding { is_certain: false, ..Finding::certain(text) }
    })
}

/// Returns an uncertain finding if the agency has not pinned the keys of all of the job's agencies. It may pin them
/// before the job starts.
fn unpinned_keys(spec: &JobSpec, entry: &Entry) -> Option<Finding> {
    let names = spec.agencies.iter().map(String::as_str);
    let unpinned: Vec<&str> = names.filter(|other| entry.distrusts(other)).collect();
    (!unpinned.is_empty()).then(|| {
        let text = format!(
            "no key is pinned for {}: the agencies must compare fingerprints first",
            short_list(&unpinned)
        );
        Finding { is_certain: false, ..Finding::certain(text) }
    })
}

/// Returns a refusal text if the job's privacy unit differs from that of the agency's budget.
fn privacy_unit_mismatch(spec: &JobSpec, entry: &Entry) -> Option<String> {
    let budget_unit = entry.card.as_ref()?.facts.unit.as_str();
    let job_unit = match spec.unit() {
        Unit::Record => "record",
        Unit::Person => "person",
        Unit::Silo => "silo",
    };
    // A budget whose privacy unit is the text window is not checked, because whether a job uses that privacy unit
    // depends on the manifest version.
    (spec.privacy.mode.is_private() && budget_unit != job_unit && budget_unit != "window").then(
        || {
            format!(
                "the budget protects each {budget_unit}, but the job protects each {job_unit} (privacy.mode)"
            )
        },
    )
}

/// Returns a finding if the job exceeds the agency's remaining budget, annual limit or whole budget.
fn over_budget(
    pricer: &mut CostCalculator<'_>,
    limits: &Limits,
    named: &[Period],
) -> Option<Finding> {
    let budget = limits.budget?;
    let share = pricer.share(budget)?;
    let charged =
        limits.periods.iter().filter(|(open, _)| period::may_share_records(named, &[**open]));
    let most_used = charged
        .min_by(|(_, one), (_, other)| one.unreserved_share.total_cmp(&other.unreserved_share));
    let remaining = most_used.map(|(_, left)| *left).or(budget.remaining);
    if let Some(remaining) = remaining.filter(|remaining| share > remaining.unreserved_share) {
        let (needed, is_certain) = (share * 100.0, share > remaining.share * (1.0 + TOLERANCE));
        let (available, availability) = if share > remaining.share {
            (remaining.share, "is left")
        } else {
            (remaining.unreserved_share, "is unreserved")
        };
        let mut text = format!(
            "the job needs {needed:.1} % of the budget, but only {:.1} % {availability}",
            available * 100.0
        );
        text.extend(most_used.map(|(open, _)| format!(" for {open}")));
        let fitting = limits.periods.iter().filter(|(_, left)| share <= left.unreserved_share);
        let fitting: Vec<Period> = fitting.map(|(open, _)| *open).collect();
        if !fitting.is_empty() {
            text +=
                &format!(" (it fits with --periods {})", period::list(&period::merge(&fitting)));
        }
        return Some(Finding::too_costly(
            &text,
            is_certain,
            // A job's share of the budget grows roughly with the square of its epsilon.
            (remaining.unreserved_share / share).sqrt(),
        ));
    }
    let (limit, name) = if limits.max_epsilon_per_year < budget.epsilon {
        (limits.max_epsilon_per_year, "the annual limit")
    } else {
        (budget.epsilon, "the whole budget")
    };
    let ComposedCost { epsilon, factor } = pricer.total(budget, 0.0, limit)?;
    let text = format!("the job costs epsilon {epsilon:.3}, but {name} is {limit}");
    (epsilon > limit * (1.0 + TOLERANCE)).then(|| Finding::too_costly(&text, true, factor))
}

/// Returns a finding if the job, composed with earlier jobs, exceeds a study's or project's epsilon at an agency.
fn over_allowance(
    pricer: &mut CostCalculator<'_>,
    Allowance { name, epsilon: limit, spending }: &Allowance,
    agency: &str,
    budget: Option<Budget>,
) -> Option<Finding> {
    // Both values describe the cost of the earlier jobs at this agency, as mu squared of Gaussian differential privacy.
    let (lower_bound, estimate) = spending.for_agency(agency);
    let ComposedCost { epsilon, factor } =
        pricer.total(budget.unwrap_or(DEFAULT_BUDGET), estimate, *limit)?;
    if epsilon <= *limit {
        return None;
    }
    let min_epsilon = pricer.total(budget.unwrap_or(LENIENT_BUDGET), lower_bound, *limit)?.epsilon;
    let subject =
        if estimate > 0.0 { "its earlier jobs plus this job cost" } else { "this job costs" };
    let text = format!("{name} allows epsilon {limit}, but {subject} about {epsilon:.3}");
    Some(Finding::too_costly(&text, min_epsilon > limit * (1.0 + TOLERANCE), factor))
}
