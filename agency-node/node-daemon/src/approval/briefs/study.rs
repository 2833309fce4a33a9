//! Renders a [`StudyBrief`], the summary that a data steward reads before approving a study (a data access request that
//! covers several jobs) or a project.

use tributary_catalogue::{Research, Study, UnpublishedColumns};
use tributary_job::Operation;
use tributary_render::{Section, Table, Text};

use super::{approvals_section, requester};
use crate::budget_ledger::{describe_left, format_share};
use crate::consent::brief::{MODEL_RECIPIENTS, StudyBrief, StudyBudget, TermFit};

/// Renders all sections of a study's brief, without its title and purpose.
pub fn study_sections(brief: &StudyBrief) -> Vec<Section> {
    let study = &brief.asks;
    let ethics = match study.ethics.as_str() {
        "" => "no ethics committee approval is cited",
        document => document,
    };
    if let Some(project) = study.charter_project() {
        let approvals = approvals_section(&brief.approvals, brief.people, brief.decision.as_ref());
        return vec![
            requester_section(brief),
            project_section(project, study),
            budget_section(brief),
            approvals,
        ];
    }
    let approval_exceptions = "Some jobs still need your approval: for example, if a job trains without noise, if its \
        model's provenance documents name this agency, if its feature bounds were derived from records without noise, \
        or if it uses a custom network that your approval does not cover (`--own-networks`).";
    let mut sections = vec![
        requester_section(brief),
        Section::new("Purpose").facts([
            ("research", describe_research(study).as_str()),
            ("commercial", if study.commercial { "yes" } else { "no" }),
            ("ethics", ethics),
        ]),
        Section::new("What may be computed")
            .list(study.operations.iter().copied().map(describe_operation))
            .paragraph(format!(
                "Any job on {} that names this study may run the listed operations until the end of {} (UTC). Once the \
                 study is approved, its jobs need no further approval; the policy's limits apply to all of them.",
                study.dataset, study.until
            ))
            .paragraph(Text::from_markdown(if brief.may_train() { approval_exceptions } else { "" })),
        columns_section(brief),
    ];
    if brief.may_train() {
        sections.push(Section::new("Who receives the models").list([MODEL_RECIPIENTS]));
    }
    sections.extend(bases_section(brief));
    sections.extend([
        budget_section(brief),
        terms_section(brief),
        approvals_section(&brief.approvals, brief.people, brief.decision.as_ref()),
    ]);
    sections
}

/// Explains which pretrained models the approval permits, if the study's jobs could use any.
fn bases_section(brief: &StudyBrief) -> Option<Section> {
    let study = &brief.asks;
    let section = Section::new("Pretrained models that the study's jobs may use");
    let uses_models =
        study.operations.iter().any(|kind| kind.is_training() || kind.is_evaluation());
    let section = if !study.bases.is_empty() {
        section
            .paragraph(study.bases.join(", "))
            .paragraph("A job that names any other pretrained model needs your separate approval. The study fixes only the \
                 name: under it, a job can use any revision, or the files of any other model that this node holds.")
    } else if uses_models && brief.allows_bases {
        section.paragraph("any that the policy allows, because the study names none")
    } else {
        return None;
    };
    let installation = if !brief.allows_bases {
        "The policy allows no pretrained model, so such jobs are refused."
    } else if brief.fetches_bases {
        "Once you approve, the node downloads the model of each job by itself (fetch_bases)."
    } else {
        "A job waits until the node's operator has installed its model."
    };
    let stages = "The approval also covers jobs that continue or evaluate an earlier job's model, within the study's \
        operations and epsilon.";
    Some(section.paragraph(stages).paragraph(installation))
}

fn requester_section(brief: &StudyBrief) -> Section {
    let (study, [address, key]) = (&brief.asks, &brief.aggregator);
    let facts = [
        ("person", &study.asked.by),
        ("requested on", &study.asked.on),
        ("aggregator", address),
        ("pinned aggregator key", key),
        (brief.kind, &brief.study),
    ];
    let project = study.project.iter().filter(|_| !study.charter);
    let facts = facts.into_iter().chain(project.map(|name| ("project", name)));
    requester::describe(Section::new("Requester").facts(facts), brief.requester.as_ref())
}

/// Explains the consequences of approving a project.
fn project_section(project: &str, charter: &Study) -> Section {
    let agencies = if charter.agencies.is_empty() {
        "all that have the dataset".to_owned()
    } else {
        charter.agencies.join(", ")
    };
    let facts = [
        ("name", project),
        ("dataset", charter.dataset.as_str()),
        ("agencies", agencies.as_str()),
        ("end date", charter.until.as_str()),
    ];
    Section::new("Effects of joining the project")
        .facts(facts)
        .paragraph(
            "Jobs, queries and studies of the project are refused here until you approve it, and again if you revoke \
             your approval. Each job, query or study still needs the approvals that it would need without a project.",
        )
        .paragraph("The central team chooses the project's members. Other researchers cannot see its results.")
}

fn columns_section(brief: &StudyBrief) -> Section {
    let UnpublishedColumns { hidden, not_on_card } = &brief.unshown;
    let names = brief.readable.join(", ");
    let readable = match (brief.readable.is_empty(), brief.asks.columns.is_empty()) {
        (true, _) => "none: neither the study nor a card of the dataset names any".to_owned(),
        (false, true) => format!("those that the dataset's card shows: {names}"),
        (false, false) => names,
    };
    let describe_if_any = |columns: &[String], describe: &dyn Fn(String) -> String| {
        (!columns.is_empty()).then(|| describe(columns.join(", ")))
    };
    let hidden = describe_if_any(hidden, &|names| {
        format!("your dataset card hides {names}; approving the study does not change that")
    });
    let unlisted = describe_if_any(not_on_card, &|names| {
        format!("your dataset card does not list {names}: approving the study makes them readable")
    });
    Section::new("Columns that the study's jobs may read")
        .paragraph(readable)
        .warn(hidden.into_iter().chain(unlisted))
        .paragraph("A job that reads any other column needs your separate approval.")
}

fn budget_section(brief: &StudyBrief) -> Section {
    let (section, kind, epsilon) = (Section::new("Budget"), brief.kind, brief.asks.epsilon);
    let Some(budget) = &brief.budget else {
        let limit = format!("This {kind} may use up to epsilon {epsilon} in total.");
        return section.paragraph(limit).warn(["The dataset has no budget here."]);
    };
    section.paragraph(describe_study_budget(brief, budget))
}

/// Describes what a study may use and has used, and what is left, as shares of the budget.
pub fn describe_study_budget(brief: &StudyBrief, budget: &StudyBudget) -> String {
    let reserved_share = budget.share_taken - budget.share_spent;
    let [allowed, spent, reserved] =
        [budget.share_allowed, budget.share_spent, reserved_share].map(format_share);
    let (whose, at_most) =
        if budget.periods.is_empty() { ("the", "") } else { ("each period's", "at most ") };
    let reserved = (reserved_share > 1e-9)
        .then(|| format!(", with {reserved} more reserved for its unfinished jobs"));
    let used = (budget.share_taken > 0.0)
        .then(|| format!(", and has spent {at_most}{spent}{}", reserved.unwrap_or_default()));
    format!(
        "This {} may use up to {allowed} of {whose} budget (epsilon {} in total){}; {}.",
        brief.kind,
        brief.asks.epsilon,
        used.unwrap_or_default(),
        describe_left(budget.share_left, &budget.periods)
    )
}

/// Renders whether the study complies with each data use code in its dataset's terms of use.
pub fn terms_section(brief: &StudyBrief) -> Section {
    let row = |TermFit { code, words, fit }: &TermFit| {
        let fits = match *fit {
            "fits" => Text::from("fits"),
            // `person` means that compliance cannot be checked automatically.
            "person" => Text::strong("needs your review"),
            _ => Text::strong("does not fit"),
        };
        [Text::from(code), Text::from(words), fits]
    };
    let absence_note = match (&brief.terms_problem, &brief.terms[..]) {
        (None, []) => "The dataset has no card, and therefore no terms of use.",
        _ => "",
    };
    let table = Table::new_text("How the study fits the terms", ["code", "meaning", "this study"]);
    Section::new("Terms of the dataset")
        .paragraph(absence_note)
        .warn(&brief.terms_problem)
        .table(table.rows(brief.terms.iter().map(row)))
}

/// Names the kind of research that a study declares.
pub fn describe_research(study: &Study) -> String {
    match study.kind() {
        Some(Research::General) => "research of any kind".to_owned(),
        Some(Research::Health) => "research on health and medicine".to_owned(),
        Some(Research::Disease(disease)) => format!("research on one disease, {disease}"),
        Some(Research::Ancestry) => "research on the origins of populations".to_owned(),
        Some(Research::Methods) => "development of general methods".to_owned(),
        None => study.research.clone(),
    }
}

fn describe_operation(kind: Operation) -> String {
    let description = if kind.is_by_agency() {
        "estimates for this agency alone, published with its name: how its data affected a fairness gap between groups"
    } else if kind.compares_groups() {
        "sums that compare how a model treats groups of people"
    } else if kind.is_query() {
        "answers to queries: counts, means and other statistics"
    } else if kind.is_training() {
        "training of models"
    } else if kind.is_evaluation() {
        "counts and losses that evaluate a model"
    } else {
        "statistics that a job computes before training"
    };
    format!("{}: {description}", kind.name())
}
