//! Renders a [`JobBrief`], the summary that a data steward reads before approving a job.

use tributary_render::{Section, Table, Text, escape_markdown};
use tributary_value::number::format_thousands;

use super::{REVEALS_CHANGE, approvals_section, requester, short_hash};
use crate::budget_ledger::{describe_left, format_share};
use crate::consent::brief::{
    BudgetImpact, BudgetShares, DataSummary, JobBrief, NamedStudy, PrivacySummary, RosterMember,
    WorkSummary,
};

/// Renders all sections of a job's brief, without the job's name and purpose. A job that has ended shows what it cost.
pub fn job_sections(brief: &JobBrief, has_ended: bool) -> Vec<Section> {
    let privacy = privacy_section(&brief.privacy).paragraph(format!(
        "Only sums of at least {} agencies are unmasked; the guarantee holds if at most {} collude with the aggregator.",
        brief.least_survivors, brief.colluders
    ));
    let policy_refusal = brief.policy.as_ref().map(|why| {
        Text::from_markdown(format!("**the policy refuses the job:** {}", escape_markdown(why)))
    });
    vec![
        requester_section(brief),
        match &brief.query_description[..] {
            [] => Section::new("Requested computation")
                .list(describe_work(&brief.work))
                .warn(brief.work.warning.iter().map(|warning| format!("Warning: {warning}."))),
            lines => {
                let query_section =
                    lines.iter().fold(Section::new("Requested query"), Section::paragraph);
                query_section.paragraph(format!(
                    "The query needs about {} MiB of memory.",
                    brief.work.memory_mib
                ))
            }
        },
        data_section(&brief.data),
        privacy,
        brief.budget.as_ref().map_or_else(
            || Section::new("Budget").warn(["No privacy budget limits what this job reveals."]),
            |budget| budget_section(budget, has_ended),
        ),
        Section::new("What leaves this node").list(&brief.leaves),
        Section::new("Participating agencies").table(roster_table(&brief.roster)),
        // `people` is the number of approvals that the job requires.
        approvals_section(&brief.approvals, brief.people, brief.decision.as_ref())
            .warn(policy_refusal),
    ]
}

fn requester_section(brief: &JobBrief) -> Section {
    let [address, key] = &brief.aggregator;
    let (study, warning) = match &brief.study {
        None => (String::new(), None),
        Some(NamedStudy { hash, title: Some(title) }) => {
            (format!("{}: {title}", short_hash(hash)), None)
        }
        Some(NamedStudy { hash, title: None }) => (
            String::new(),
            Some(format!("The job names a study that is not known here: {}", short_hash(hash))),
        ),
    };
    let person =
        brief.requester.as_ref().map(|requester| requester.member.clone()).unwrap_or_default();
    let section = Section::new("Requester").facts([
        ("person", &person),
        ("aggregator", address),
        ("pinned aggregator key", key),
        ("job", &brief.job),
        ("identifier", &brief.submission),
        ("project", &brief.project.clone().unwrap_or_default()),
        ("study", &study),
    ]);
    requester::describe(section, brief.requester.as_ref()).warn(warning)
}

/// Describes the computation of a training job.
fn describe_work(work: &WorkSummary) -> Vec<String> {
    let mut lines = vec![format!("{}, {} parameters", work.model, work.parameters)];
    if !work.personal.is_empty() {
        lines.push(format!(
            "the personalised layers {} are trained on this agency's records alone and never leave this node; they \
             are kept after the job (`tributary node model export`)",
            work.personal.join(", ")
        ));
    }
    lines.extend(work.from_job.as_ref().map(|other| {
        if work.training_rounds == 0 {
            return format!("the model is that of job {other}");
        }
        format!("training continues from the model of job {other}; that job's privacy loss on the same records adds \
            to this job's")
    }));
    lines.extend(work.compared_job.as_ref().map(|other| {
        format!("the model of job {other} is scored on the same records, to compare the two")
    }));
    lines.extend(work.all_stages.clone());
    let statistics_prefix = if work.statistics { "one round of statistics, then " } else { "" };
    let rounds = format!("{statistics_prefix}{} rounds of training", work.training_rounds);
    lines.push(match (work.local_epochs, work.local_steps) {
        _ if work.training_rounds == 0 => {
            format!("{statistics_prefix}one evaluation of the model; nothing is trained")
        }
        (_, Some(k)) => format!(
            "{rounds}, with {k} steps in each, which are corrected by a control variate that this node computes from \
             its records and never sends, but stores until the job ends (SCAFFOLD)"
        ),
        (0, None) => format!("{rounds}, one step of training in each"),
        (n, None) => match work.stated_steps {
            Some(k) => format!("{rounds}, with {k} steps in each, or at most {n} passes over the declared records"),
            None => format!("{rounds}, with {n} passes over the records in each"),
        },
    });
    // Add the fairness gate, and the intended use and limitations for the model card (`papers`).
    lines.extend(work.gate.iter().chain(&work.papers).cloned());
    if let Some(needs) = work.needs {
        let speed = describe_speed(work.measured_seconds_a_round.is_some());
        lines.push(needs.describe_space());
        lines.push(work.traffic.describe());
        lines.push(format!("for the declared records {speed}: {}", needs.describe_time()));
    }
    lines
}

/// Says which speed an estimated time assumes.
pub fn describe_speed(has_trial: bool) -> &'static str {
    if has_trial {
        "at the speed of this node's last trial"
    } else {
        "on one typical processor core"
    }
}

fn data_section(data: &DataSummary) -> Section {
    let version = match &data.version {
        Ok(version) => version.clone(),
        Err(problem) => format!("cannot be read now: {problem}"),
    };
    let hidden = &data.unshown.hidden;
    let hidden =
        (!hidden.is_empty()).then(|| format!("your dataset card hides {}", hidden.join(", ")));
    let warning = match &data.unshown.not_on_card[..] {
        _ if !data.has_card => {
            Some("the dataset has no card that publishes its columns".to_owned())
        }
        [] => None,
        columns => Some(format!("your dataset card does not list {}", columns.join(", "))),
    };
    Section::new("Data used")
        .facts([
            ("dataset", data.dataset.clone()),
            ("current version", version),
            ("current rows", data.rows.map(format_thousands).unwrap_or_default()),
            ("declared records (public)", format_thousands(data.declared_records)),
        ])
        .paragraph(format!("{REVEALS_CHANGE}."))
        .paragraph("Columns that are read:")
        .list(&data.columns)
        .warn(hidden.into_iter().chain(warning))
}

fn privacy_section(privacy: &PrivacySummary) -> Section {
    let section = Section::new("Privacy")
        .paragraph(format!("Mode {}: it {}.", privacy.mode, privacy.promise))
        .warn(privacy.remark.iter().chain(&privacy.not_covered));
    let Some(unit) = &privacy.unit else {
        return section.warn(["There is no differential privacy."]);
    };
    let rows = privacy
        .epsilon
        .iter()
        .map(|(adversary, epsilon)| [adversary.clone(), format!("{epsilon:.3}")]);
    section
        .paragraph(format!(
            "Epsilon per {unit} and for the whole job, at delta {:e}:",
            privacy.delta
        ))
        .table(Table::new_numeric("Epsilon by adversary", ["adversary", "epsilon"]).rows(rows))
}

/// Describes what a job costs or has cost, and what is left, as shares of the budget.
pub fn describe_cost(shares: &BudgetShares, has_ended: bool) -> String {
    let [job, charged] = [shares.job, shares.charged].map(format_share);
    let left = describe_left(shares.left, &shares.periods);
    if has_ended {
        let cost = if shares.charged > 0.0 {
            format!("{charged} of the budget")
        } else {
            "nothing".into()
        };
        format!("This job has ended, and cost {cost}; {left}.")
    } else if shares.is_reserved {
        format!(
            "This job has reserved {job} of the budget, and has spent {charged} so far; {left} for other jobs."
        )
    } else {
        format!(
            "This job costs up to {job} of the budget, including any repeated attempts; {left}."
        )
    }
}

fn budget_section(budget: &BudgetImpact, has_ended: bool) -> Section {
    let BudgetShares { last_year, year_limit, .. } = budget.shares;
    let mut section = Section::new("Budget").paragraph(describe_cost(&budget.shares, has_ended));
    if !budget.periods.is_empty() {
        let periods = tributary_job::period::list(&budget.periods);
        section = section.paragraph(format!(
            "The job reads these periods, and each is charged that cost: {periods}."
        ));
    }
    if has_ended {
        return section;
    }
    let year = (year_limit < 1.0).then(|| {
        let [last_year, year_limit] = [last_year, year_limit].map(format_share);
        format!("The policy allows {year_limit} a year; {last_year} is spent or reserved in the last 365 days.")
    });
    let exceeded = budget.exceeded_limits().into_iter();
    section
        .paragraph(year.unwrap_or_default())
        .warn(exceeded.map(|limit| format!("The job does not fit the budget: it exceeds {limit}.")))
}

fn roster_table(roster: &[RosterMember]) -> Table {
    let row = |member: &RosterMember| {
        let pin_status = match member.pin.as_str() {
            "own" => Text::from("this agency"),
            "pinned" => Text::from("its key is pinned"),
            "unknown" => Text::strong("its key is not pinned here"),
            pinned_fingerprint => Text::from_markdown(format!(
                "**another key is pinned:** {}",
                escape_markdown(pinned_fingerprint)
            )),
        };
        [Text::from(&member.agency), Text::from(&member.fingerprint), pin_status]
    };
    let headings = ["agency", "key", "pin status"];
    Table::new_text("Agencies of the job", headings).rows(roster.iter().map(row))
}
