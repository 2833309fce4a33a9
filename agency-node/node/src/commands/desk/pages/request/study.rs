//! The page of a study or a project.

use tributary_catalogue::Study;

use super::findings::{self, Findings, Outcome, sentence};
use super::risk::Risk;
use super::summary::Summary;
use crate::approval::briefs;
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::DeskRequest;
use crate::commands::desk::pages::decision::forms::{self, Subject};
use crate::commands::requests::studies::OfferedStudy;
use crate::commands::support::context::CommandContext;
use crate::consent::brief::StudyBrief;
use crate::policy::Policy;

/// Renders the page.
pub(super) fn page(
    desk_request: &DeskRequest,
    context: &CommandContext,
    offered: &OfferedStudy,
    warnings: &[String],
    texts: maud::Markup,
) -> PageContent {
    let (brief, status, study) = (offered.brief(context), offered.state(context), &offered.study);
    let subject = Subject {
        request: &status,
        study: Some(study),
        allows_custom_networks: brief.may_train() && context.policy.allows_networks(),
        // The state `excluded` means that the dataset's terms of use rule out the study.
        refused: (status.state == "excluded").then(|| status.why.clone()),
        other_agencies: None,
    };
    let limit = context.ledger.account(&study.dataset).map(|account| &account.limit);
    let risk = Risk::of_study(brief.kind, study.epsilon, limit);
    let details = briefs::study_sections(&brief);
    let mut findings = check(&brief, &context.policy);
    findings.point_out(&risk.warning);
    findings.point_out_warnings(&details);
    findings.point_out_messages(warnings.iter().chain(&context.clock_problem));
    let is_by_agency = !study.charter && study.operations.iter().any(|kind| kind.is_by_agency());
    findings.point_out(
        is_by_agency.then_some(
            "the study's jobs may publish estimates for this agency alone, with its name",
        ),
    );
    findings.point_out(study.commercial.then_some("the results will be used commercially"));
    let summary = Summary {
        status: &status,
        member: Some(&study.asked.by),
        requester: brief.requester.as_ref(),
        purpose: study.purpose.clone(),
        declarations: maud::html! { @if !study.charter { (describe_declarations(study)) } },
        computation: describe_computation(study),
        columns: describe_columns(&brief),
        budget: match &brief.budget {
            Some(budget) => briefs::describe_study_budget(&brief, budget),
            None => "The dataset has no budget here.".to_owned(),
        },
        risk,
        texts,
        is_exact: false,
        leaves: format!(
            "The {}'s jobs send only masked sums with noise, which the aggregator reads as totals of at least {} agencies.",
            brief.kind, context.policy.min_survivors
        ),
    };
    let decision = forms::section(desk_request, context, &subject);
    PageContent::new(status.name.clone(), summary.render(&findings, &decision, &details))
}

/// Applies the checks that are possible before the study's jobs are known.
fn check(brief: &StudyBrief, policy: &Policy) -> Findings {
    let (study, mut findings) = (&brief.asks, Findings::default());
    let is_closed = !policy.datasets.contains(&study.dataset);
    findings.check(findings::DATASET, Outcome::Failed.only_if(is_closed));
    findings.point_out(is_closed.then_some("your policy allows no job on this dataset"));
    match &brief.budget {
        Some(budget) => {
            let needed = budget.share_allowed - budget.share_taken;
            // The study's jobs can name the period of which most is left.
            let periods = budget.periods.values().map(|status| status.share_left);
            let left = periods.fold(budget.share_left, f64::max);
            let is_short = needed > left + 1e-6 || study.epsilon > budget.limit;
            findings.check(findings::BUDGET, Outcome::NeedsReview.only_if(is_short));
            if is_short {
                findings.point_out([
                    "the request asks for more than is left, and may use up the budget",
                ]);
            } else {
                findings.weigh_share(needed, left);
            }
        }
        None => findings.check(findings::BUDGET, Outcome::Failed),
    }
    if study.charter {
        return findings;
    }
    let denied = study.operations.iter().filter(|kind| !policy.operations.contains(kind));
    let denied: Vec<&str> = denied.map(|kind| kind.label()).collect();
    findings.check(findings::COMPUTATION, Outcome::NeedsReview.only_if(!denied.is_empty()));
    findings.point_out((!denied.is_empty()).then(|| {
        format!(
            "your policy refuses these jobs even if you approve the study: {}",
            denied.join("; ")
        )
    }));
    findings.check_columns(&brief.unshown);
    findings.check_terms(brief);
    findings
}

/// Describes the kind of research, its commercial use and its ethics approval.
pub(super) fn describe_declarations(study: &Study) -> String {
    let commercial = if study.commercial { "commercial" } else { "not commercial" };
    let ethics = match study.ethics.as_str() {
        "" => "no ethics approval is cited".to_owned(),
        reference => format!("ethics approval {reference}"),
    };
    sentence(&format!("{}; {commercial}; {ethics}", briefs::describe_research(study)))
}

fn describe_computation(study: &Study) -> String {
    if study.charter {
        return format!(
            "Nothing yet. Your agency joins the project until {}, and its jobs and studies still need their own approvals.",
            study.until
        );
    }
    let kinds: Vec<&str> = study.operations.iter().map(|kind| kind.label()).collect();
    format!("Until {}, without an approval for each job: {}.", study.until, kinds.join("; "))
}

fn describe_columns(brief: &StudyBrief) -> String {
    let names = brief.readable.join(", ");
    match (brief.readable.len(), brief.asks.columns.is_empty()) {
        _ if brief.asks.charter => "Each job or study of the project names its own.".to_owned(),
        (0, _) => "None: neither the study nor a card of the dataset names any.".to_owned(),
        (count, true) => format!("All {count} on the dataset's card: {names}"),
        (_, false) => names,
    }
}
