//! The forms with which a data steward approves or refuses a job or study.

use maud::{Markup, html};
use tributary_catalogue::Study;
use tributary_render::forms::{self, Field};
use tributary_render::{checkboxes, for_operators, message};

use super::{current_steward, last_refusal};
use crate::approval::briefs::REVEALS_CHANGE;
use crate::approval::steward_key::KeyFile;
use crate::commands::desk::gate::{DeskRequest, form_identifier};
use crate::commands::desk::service::passkey;
use crate::commands::requests::decide::{MAX_MESSAGE, MAX_REASON};
use crate::commands::requests::{RequestStatus, studies};
use crate::commands::support::context::CommandContext;
use crate::consent::ANY_VERSION;

/// The validity periods, in days, that the form offers, up to the policy's maximum.
const VALIDITY_DAYS: [u32; 6] = [1, 7, 30, 90, 180, 365];

/// The preselected validity, in days.
const DEFAULT_DAYS: u32 = 30;

/// The request that is being decided.
pub struct Subject<'a> {
    /// The request and its status.
    pub request: &'a RequestStatus,
    /// The study or project; `None` for a job.
    pub study: Option<&'a Study>,
    /// Whether the form offers to extend a study's approval to custom networks, which are neural networks whose
    /// architecture the researcher defines.
    pub allows_custom_networks: bool,
    /// The reason, if the request is refused regardless of any approval.
    pub refused: Option<String>,
    /// A job's agencies, if the policy approves jobs on its dataset automatically and they are not the standing set.
    pub other_agencies: Option<String>,
}

impl Subject<'_> {
    /// Returns the last day of a study or project, or `None` for a job.
    fn last_day(&self) -> Option<&str> {
        self.study.map(|study| study.until.as_str())
    }
}

/// Renders the forms for the decisions that are currently possible.
pub fn section(
    desk_request: &DeskRequest,
    context: &CommandContext,
    subject: &Subject<'_>,
) -> Markup {
    let &RequestStatus { ref hash, state, .. } = subject.request;
    let approvals = context.consent.approvals.get(hash);
    let is_approved = approvals.is_some_and(|approvals| !approvals.is_empty());
    let is_denied = state != "waits" && context.consent.effective_refusal(hash).is_some();
    let has_several_approvals = approvals.is_some_and(|approvals| approvals.len() > 1);
    let steward_name = current_steward(desk_request)
        .filter(|steward_name| approvals.is_some_and(|all| all.contains_key(steward_name)));
    // For the only steward who approves, withdrawing would be a second kind of revocation.
    let has_colleagues = has_several_approvals || context.policy.approval.people > 1;
    let runs_unreviewed = state == "approved" && !is_approved && subject.study.is_none();
    let approval = || approval_form(desk_request, context, subject);
    html! {
        section id="decision" {
            h2 { "Your decision" }
            @if state == "over" {
                p { "This request has ended: nothing is left to decide." }
            } @else if let Err(page) = desk_request.check_dataset(context, &subject.request.dataset) {
                (page.main)
            } @else {
                @if steward_name.is_some() && state == "approved" {
                    details { summary { "Approve the request again" } (approval()) }
                } @else if runs_unreviewed {
                    p { "This job needs no approval of its own." }
                    details { summary { "Approve this job itself" } (approval()) }
                } @else {
                    (approval())
                }
                @if let Some(steward_name) = steward_name.as_ref().filter(|_| has_colleagues) {
                    details {
                        summary { "Withdraw your own approval" }
                        p { "This affects the approval of " (steward_name) " only. Other approvals remain valid, and the request is suspended if too few remain." }
                        (refusal_form(desk_request, subject, "take-back", "Withdraw my approval"))
                    }
                }
                @if is_approved {
                    h3 { @if has_several_approvals { "Revoke all approvals" } @else { "Revoke the approval" } }
                    (refusal_form(desk_request, subject, "revoke", "Revoke"))
                } @else if !is_denied {
                    @if runs_unreviewed {
                        h3 { "Stop the job" }
                        (refusal_form(desk_request, subject, "revoke", "Revoke"))
                    } @else {
                        h3 { "Deny the request" }
                        (refusal_form(desk_request, subject, "deny", "Deny"))
                    }
                }
            }
        }
    }
}

fn approval_form(
    desk_request: &DeskRequest,
    context: &CommandContext,
    subject: &Subject<'_>,
) -> Markup {
    let RequestStatus { hash, dataset, .. } = subject.request;
    if let Some(problem) = &subject.refused {
        return html! { p.problem { "This request is refused even if you approve it: " (problem) "." } };
    }
    let (name, needs_passphrase) = match signer(desk_request, context, hash) {
        Ok(signer) => signer,
        Err(remedy) => return remedy,
    };
    let version = match (context.version(dataset), subject.last_day()) {
        _ if subject.request.kind == "project" => Markup::default(),
        (Ok(version), Some(_)) => version_field(Some(&version)),
        (Err(_), Some(_)) => version_field(None),
        (Ok(version), None) => html! {
            input type="hidden" name="version" value=(version);
            p.note { "A changed table, mapping or codes on the card end the approval. " (REVEALS_CHANGE) "." }
        },
        (Err(problem), None) => {
            return html! { p.problem { "The dataset cannot be read now: " (message(&problem.to_string())) } };
        }
    };
    let rules = &context.policy.approval;
    let max_days = if subject.study.is_some() { rules.study_days() } else { rules.max_days };
    let passphrase =
        Field { name: "passphrase", label: "Passphrase of your key file", hint: "", value: "" };
    let networks = html! { @if subject.allows_custom_networks { (networks_field()) } };
    let fields = html! {
        input type="hidden" name="what" value="approve";
        input type="hidden" name="before" value=(last_refusal(context, hash));
        (form_identifier())
        (validity_field(max_days))
        @if let Some(study) = subject.study.filter(|study| !study.charter) {
            (whole_study_field(context, study))
            details { summary { "Versions of the data, and other terms" } (version) (networks) }
        } @else {
            (version)
        }
        @if let Some(agencies) = &subject.other_agencies { (standing_set_field(agencies)) }
        @if needs_passphrase { (passphrase.password_input()) }
    };
    html! {
        p.note { "You sign as " strong { (name) } "." }
        (forms::post(&format!("/requests/{hash}"), &desk_request.token, &fields, "Approve"))
    }
}

/// Returns the signing steward's name and whether their key needs a passphrase. The error is markup that explains what
/// is missing for an approval.
fn signer(
    desk_request: &DeskRequest,
    context: &CommandContext,
    hash: &str,
) -> Result<(String, bool), Markup> {
    if let Some(steward) = &desk_request.steward {
        passkey::require_usable(desk_request, context.consent.passkeys.get(&steward.name))
            .map_err(|page| page.main)?;
        return Ok((steward.name.clone(), false));
    }
    let Some(key) = &desk_request.desk.key else {
        let short = hash.get(..12).unwrap_or(hash);
        return Err(html! {
            p.problem { "You cannot approve here, because the desk was opened without your key. Your node's operator can open it with the key." }
            (for_operators(&html! {
                p {
                    "Open the desk with " code { "tributary node desk --key FILE" }
                    ", or approve the request in a terminal: "
                    code { "tributary node study approve " (short) " --key FILE" }
                }
            }))
        });
    };
    let key = KeyFile::inspect(key)
        .map_err(|error| html! { p.problem { (message(&error.to_string())) } })?;
    Ok((key.name, key.is_encrypted))
}

/// Renders the checkbox that approves a study for as long as the policy allows, including refreshed data.
fn whole_study_field(context: &CommandContext, study: &Study) -> Markup {
    let period = match studies::whole_duration(context, study) {
        (_, true) => format!("until {}", study.until),
        (allowed, false) => {
            format!("for {} days, the policy's maximum", allowed.whole_days())
        }
    };
    let (label, hint) = (
        format!("Approve {period}"),
        "Either approval covers refreshed data, and you can revoke it at any time.",
    );
    checkboxes("whole_study", "Or the whole study", hint, &[("yes", &label, false)])
}

/// Renders the checkbox that makes a job's agencies the standing set.
fn standing_set_field(agencies: &str) -> Markup {
    let hint = "Small jobs are approved automatically with one set of agencies only, so that no two results reveal the \
        figures of a single agency. Replace that set when an agency has joined or left.";
    let label = format!("From now on, approve automatically only with {agencies}");
    checkboxes("standing_set", "Standing set", hint, &[("yes", &label, false)])
}

/// Renders the choice of validity, up to the policy's maximum.
fn validity_field(max_days: u32) -> Markup {
    let mut days: Vec<u32> = VALIDITY_DAYS.into_iter().filter(|days| *days < max_days).collect();
    days.push(max_days);
    let preselected =
        days.iter().copied().filter(|days| *days <= DEFAULT_DAYS).max().unwrap_or(max_days);
    let option_for = |days: &u32| match days {
        1 => ("1d".to_owned(), "1 day".to_owned()),
        days => (format!("{days}d"), format!("{days} days")),
    };
    let choices: Vec<(String, String)> = days.iter().map(option_for).collect();
    let choices: Vec<(&str, &str)> =
        choices.iter().map(|(v, w)| (v.as_str(), w.as_str())).collect();
    let value = format!("{preselected}d");
    Field { name: "valid", label: "Validity period", hint: "", value: &value }.select(&choices)
}

/// Renders the choice of dataset version for a study's approval.
fn version_field(version: Option<&str>) -> Markup {
    // Keep the labels short, because a drop-down list truncates them in a narrow window.
    let current_option = version.map(|version| (version, "Only this version"));
    let choices: Vec<_> =
        [(ANY_VERSION, "Every version")].into_iter().chain(current_option).collect();
    let version_note = version.map_or("The dataset cannot be read now.".to_owned(), |version| {
        format!("The current version is {version}. A changed file or mapping, or other codes on the card, void an approval of only this version.")
    });
    let hint = format!("{version_note} {REVEALS_CHANGE}.");
    Field { name: "version", label: "Version of the dataset", hint: &hint, value: ANY_VERSION }
        .select(&choices)
}

/// Renders the checkbox that extends a study's approval to custom networks that the steward has not reviewed.
fn networks_field() -> Markup {
    let hint = "Custom networks consist of operations that this node supports, and contain no code. Without this option, each \
     such job needs your approval.";
    let choice = ("yes", "Also approve jobs that use a custom network", false);
    checkboxes("own_networks", "Networks", hint, &[choice])
}

/// Renders the form for the action `what`, which is `deny`, `revoke` or `take-back`.
fn refusal_form(
    desk_request: &DeskRequest,
    subject: &Subject<'_>,
    what: &str,
    button: &str,
) -> Markup {
    let hint = match (what, subject.last_day()) {
        ("deny" | "take-back", _) => "It stays in this agency's audit log.",
        _ if subject.request.kind == "project" => {
            "The reason stays in this agency's audit log. The agency leaves the project, whose jobs end at this node."
        }
        (_, None) => {
            "The reason stays in this agency's audit log. An accepted training job stops until you approve or deny it; other work ends."
        }
        (_, Some(_)) => {
            "The reason stays in this agency's audit log. Accepted training jobs stop until a new approval; other work ends."
        }
    };
    let readers = match subject.last_day() {
        Some(_) => {
            "The researcher, the central team and everybody who may see the request can read it."
        }
        None => {
            "The researcher, the central team, the job's other agencies and anyone who may see the job can read it, and \
             it stays in the signed job log."
        }
    };
    let message_hint = format!(
        "Optional. This text LEAVES the agency. {readers} Write nothing about records or people in your data."
    );
    let message_field = Field {
        name: "message",
        label: "Message to the researcher",
        hint: &message_hint,
        value: "",
    };
    let name = if what == "take-back" { "take_back_reason" } else { "reason" };
    let fields = html! {
        input type="hidden" name="what" value=(what);
        (form_identifier())
        (Field { name, label: "Reason", hint, value: "" }.limited_text_input(MAX_REASON))
        @if what != "take-back" {
            details { summary { "Add a message to the researcher" } (message_field.limited_text_input(MAX_MESSAGE)) }
        }
    };
    let action = format!("/requests/{}", subject.request.hash);
    html! { div.refusal { (forms::post(&action, &desk_request.token, &fields, button)) } }
}
