//! The page of a training job, a query or an analysis.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use maud::{Markup, html};
use tributary_catalogue::{ReviewReason, review_reasons};
use tributary_job::Job;
use tributary_job::query::QuerySpec;
use tributary_job::spec::printable;
use tributary_render::Section;
use tributary_render::operators::operator_note;
use tributary_value::number::format_thousands;

use super::findings::{self, Findings, Outcome};
use super::risk::Risk;
use super::study::describe_declarations;
use super::summary::Summary;
use crate::approval::briefs;
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::desk::pages::decision::forms::{self, Subject};
use crate::commands::desk::pages::{PageResult, problems};
use crate::commands::desk::service::unlock;
use crate::commands::requests::{TableInspection, inspect_table, request_status, studies};
use crate::commands::support::context::CommandContext;
use crate::consent::brief::{JobBrief, StudyBrief};
use crate::consent::pins::check_roster;
use crate::consent::standing;
use crate::consent::studies::{read_terms, terms_restriction};
use crate::policy::PolicyCheck;

/// Maximum number of agencies that a warning names. The details list all of them.
const MAX_NAMED_AGENCIES: usize = 12;

/// Renders the page.
pub(super) async fn page(
    desk_request: &DeskRequest,
    context: &CommandContext,
    hash: &str,
) -> PageResult {
    let request = context.request(hash).await.map_err(|error| {
        PageContent::error(StatusCode::NOT_FOUND, "There is no such request", &format!("{error:#}"))
    })?;
    let job = context.parse_job(&request).map_err(failure_page)?;
    let (spec, has_ended) = (job.spec(), request.outcome.is_some());
    let address = format!("/requests/{}", request.job);
    let access_notice =
        unlock::access_denied_notice(desk_request, context, &spec.dataset, &address);
    let TableInspection { rows, warnings } = match access_notice {
        Some(_) => TableInspection { rows: None, warnings: Vec::new() },
        None => inspect_table(context, &job),
    };
    let texts = if access_notice.is_none() && !has_ended {
        super::texts::sections(desk_request, context, &job, &address).await?
    } else {
        Markup::default()
    };
    let (mut brief, status) = (context.brief_with(&job, rows), request_status(context, &request));
    let study = match &spec.study {
        Some(hash) => studies::find(context, hash).await.map_err(failure_page)?,
        None => None,
    };
    let study = study.map(|offered| offered.brief(context));

    let (mut findings, risk) = (Findings::default(), Risk::of_job(&job));
    check_policy(&mut findings, context, &job);
    check_budget(&mut findings, &brief, has_ended);
    check_keys(&mut findings, context, &job, &brief);
    findings.check_columns(&brief.data.unshown);
    let terms = check_terms(&mut findings, context, &job, study.as_ref());
    point_out_properties(&mut findings, &job, &brief);
    findings.point_out(standing::describe_difference(&context.consent, spec));
    findings.point_out(&risk.warning);
    // These warnings name settings, so they are taken out of the sections, whose warnings are shown unchanged.
    let (privacy, work) = (&mut brief.privacy, &mut brief.work);
    let advice = [privacy.remark.take(), privacy.not_covered.take(), work.warning.take()];
    findings.point_out_messages(advice.iter().flatten());
    let is_against_policy = brief.policy.take().is_some();
    let mut details = briefs::job_sections(&brief, has_ended);
    details.push(terms);
    findings.point_out_warnings(&details);
    findings.point_out_messages(problems::of_request(desk_request, context, &spec.dataset).await?);
    findings.point_out_messages(warnings.iter().chain(&context.clock_problem));
    if let Some(notice) = access_notice {
        findings.point_out_markup(notice);
    }

    let refusal = context.final_refusal(&job);
    let refused = refusal
        .map(|refusal| format!("{refusal}. The job has therefore ended permanently at this node"))
        .or_else(|| is_against_policy.then(|| "the policy refuses the job".to_owned()));
    let agencies = standing::agencies_of(spec);
    let is_automatic = context
        .policy
        .approval
        .auto
        .as_ref()
        .is_some_and(|auto| auto.datasets.contains(&spec.dataset));
    let is_other_set =
        is_automatic && context.consent.standing_sets.get(&spec.dataset) != Some(&agencies);
    let other_agencies = is_other_set.then(|| standing::list(&agencies));
    let subject = Subject {
        request: &status,
        study: None,
        allows_custom_networks: false,
        refused,
        other_agencies,
    };
    let summary = Summary {
        status: &status,
        member: brief.requester.as_ref().map(|requester| requester.member.as_str()),
        requester: brief.requester.as_ref(),
        purpose: describe_purpose(&brief, study.as_ref()),
        declarations: study.as_ref().map(describe_study).unwrap_or_default(),
        computation: describe_computation(&job, &brief),
        columns: list_columns(&job),
        budget: match &brief.budget {
            Some(budget) => briefs::describe_cost(&budget.shares, has_ended),
            None => "No budget limits this job.".to_owned(),
        },
        risk,
        texts,
        leaves: describe_leaves(&job),
        is_exact: job.plan().privacy.is_none(),
    };
    let decision = forms::section(desk_request, context, &subject);
    let title = match (spec.analysis(), &spec.query) {
        (Some(_), _) => format!("Analysis of {}", spec.dataset),
        (None, Some(_)) => format!("Query on {}", spec.dataset),
        (None, None) => job.manifest().identifier().to_owned(),
    };
    Ok(PageContent::new(title, summary.render(&findings, &decision, &details)))
}

fn check_policy(findings: &mut Findings, context: &CommandContext, job: &Job) {
    for check in PolicyCheck::ALL {
        let subject = match check {
            PolicyCheck::Dataset => findings::DATASET,
            PolicyCheck::Mode => "Kind of protection",
            PolicyCheck::Computation => findings::COMPUTATION,
            PolicyCheck::Size => "Size of the job",
            PolicyCheck::Disclosure => "Detail of the results",
            PolicyCheck::Agencies => "Number of agencies",
            PolicyCheck::Cost => "Epsilon of one job",
        };
        let refusal = context.policy.apply(check, job, &context.config.agency).err();
        findings.check(subject, Outcome::Failed.only_if(refusal.is_some()));
        findings.point_out_messages(refusal.map(|refusal| {
            format!("the policy refuses the job ({}): {}", subject.to_lowercase(), refusal.text)
        }));
    }
}

/// Records whether the job fits the budget. The brief's warnings give the reason if it does not.
fn check_budget(findings: &mut Findings, brief: &JobBrief, has_ended: bool) {
    let outcome = match &brief.budget {
        _ if has_ended => return,
        Some(budget) => {
            if !budget.shares.is_reserved {
                findings.weigh_share(budget.shares.job, budget.shares.left);
            }
            Outcome::Failed.only_if(!budget.exceeded_limits().is_empty())
        }
        None if brief.privacy.unit.is_some() => Outcome::Failed,
        None => Outcome::NeedsReview,
    };
    findings.check(findings::BUDGET, outcome);
}

fn check_keys(findings: &mut Findings, context: &CommandContext, job: &Job, brief: &JobBrief) {
    let (trust, agency) = (context.policy.roster, &context.config.agency);
    let problem = check_roster(trust, &context.consent, agency, job.manifest()).err();
    let unknown = brief.roster.iter().filter(|member| !["own", "pinned"].contains(&&*member.pin));
    let unknown: Vec<&str> = unknown.map(|member| member.agency.as_str()).collect();
    let outcome = if problem.is_some() { Outcome::Failed } else { Outcome::NeedsReview };
    findings.check("Other agencies' keys", outcome.only_if(!unknown.is_empty()));
    if !unknown.is_empty() {
        let (named, others) = unknown.split_at(unknown.len().min(MAX_NAMED_AGENCIES));
        findings.point_out_markup(html! {
            "The job has keys that your agency has not confirmed, for " (named.join(", "))
            @if !others.is_empty() { " and " (others.len()) " more" } "."
            @if let Some(problem) = problem { (operator_note(&problem.to_string())) }
        });
    }
}

/// Compares the job's study with the dataset's terms of use, and returns the section with the details.
fn check_terms(
    findings: &mut Findings,
    context: &CommandContext,
    job: &Job,
    study: Option<&StudyBrief>,
) -> Section {
    let spec = job.spec();
    if let Some(study) = study {
        findings.check_terms(study);
        let person_column = context.policy.person_columns.get(&spec.dataset);
        let own_job = spec.at_agency(&context.config.agency);
        let outside = study.asks.uncovered_columns(&own_job, person_column.map(String::as_str));
        findings.point_out((!outside.is_empty()).then(|| {
            format!("the job reads {}, which its study does not name", outside.join(", "))
        }));
        return briefs::terms_section(study);
    }
    let terms = read_terms(&context.cards, &spec.dataset);
    let is_restricted = terms_restriction(&terms, &spec.dataset).is_some();
    findings.check(findings::TERMS, Outcome::NeedsReview.only_if(is_restricted));
    let section = Section::new("Terms of the dataset");
    match terms {
        Ok(Some(terms)) if is_restricted => section.warn([format!(
            "No study states a purpose to compare with these terms of use: {}.",
            terms.describe()
        )]),
        Ok(Some(terms)) => section.paragraph(format!("{}.", terms.describe())),
        Ok(None) => section.paragraph("There are no terms of use, since the dataset has no card."),
        Err(problem) => section.warn([problem.to_string()]),
    }
}

/// Points out the properties that no blanket approval covers, and others that change what the job reveals.
fn point_out_properties(findings: &mut Findings, job: &Job, brief: &JobBrief) {
    let spec = job.spec();
    // The brief has its own warning about bounds from a table.
    let reasons = review_reasons(spec, false).filter(|reason| *reason != ReviewReason::TableBounds);
    findings.point_out(reasons.map(|reason| reason.to_string()));
    findings.point_out(&brief.work.papers);
    findings.point_out(&brief.work.all_stages);
    findings.point_out(brief.work.from_job.as_ref().map(|_| {
        "the job starts from an earlier job's model, and the risk stated here adds to that job's"
    }));
    findings.point_out(
        is_by_agency(job)
            .then_some("the job publishes estimates for this agency alone, with its name"),
    );
}

fn is_by_agency(job: &Job) -> bool {
    job.plan().releases().any(|planned| planned.operation.is_by_agency())
}

fn describe_purpose(brief: &JobBrief, study: Option<&StudyBrief>) -> String {
    // The `purpose` of a query only describes its computation.
    let own =
        Some(&brief.purpose).filter(|own| brief.query_description.is_empty() && !own.is_empty());
    let purpose = own.or(study.map(|study| &study.asks.purpose));
    purpose.map_or_else(|| "No purpose is stated, and no study is named.".to_owned(), String::clone)
}

fn describe_study(study: &StudyBrief) -> Markup {
    html! {
        "Part of the study " a href={ "/requests/" (study.study) } { (study.asks.title) } ". "
        (describe_declarations(&study.asks))
    }
}

fn describe_computation(job: &Job, brief: &JobBrief) -> String {
    let work = &brief.work;
    // The last line of a query's description says what leaves the node.
    if let Some((_, lines)) = brief.query_description.split_last() {
        // The summary shows only the beginning, so the rows and variables come ahead of the method.
        let inputs = job.spec().query.as_ref().map(QuerySpec::describe_inputs).unwrap_or_default();
        let mut lines: Vec<(usize, &String)> = lines.iter().enumerate().collect();
        lines.sort_by_key(|(index, line)| *index > 0 && !inputs.contains(line));
        return lines.iter().map(|(_, line)| line.as_str()).collect::<Vec<_>>().join(" ");
    }
    let action = match work.training_rounds {
        0 => "Evaluates".to_owned(),
        1 => "Trains, in one round,".to_owned(),
        rounds => format!("Trains, in {rounds} rounds,"),
    };
    format!(
        "{action} a model with {} parameters: {}.",
        format_thousands(work.parameters),
        work.model
    )
}

/// Lists every column that the job reads, including the sources of derived variables.
fn list_columns(job: &Job) -> String {
    let mut seen = BTreeSet::new();
    let names = job.spec().columns_read().into_iter().map(|read| printable(&read.to_string()));
    let names: Vec<String> = names.filter(|name| seen.insert(name.clone())).collect();
    if names.is_empty() { "None: rows are only counted.".to_owned() } else { names.join(", ") }
}

fn describe_leaves(job: &Job) -> String {
    let plan = job.plan();
    let noise = if plan.privacy.is_some() { "with noise" } else { "without noise" };
    let analysis = job.spec().analysis();
    let has_own_terms = analysis.is_some_and(|analysis| analysis.method().singles_out_agencies());
    let has_own_sums = has_own_terms || is_by_agency(job);
    let exception = if has_own_sums { ", except for sums of this agency alone" } else { "" };
    format!(
        "It sends only masked sums {noise}, which the aggregator reads as totals of at least {} agencies{exception}.",
        plan.thresholds.u_min
    )
}
