//! The forms with which a data steward approves or refuses a job or study in the desk (the stewards' web interface),
//! and their handlers. Approvals are validated by the functions that the `tributary node study` commands also use.

use aws_lc_rs::digest;
use axum::Extension;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use maud::{Markup, html};
use serde::{Deserialize, Deserializer};
use tributary_catalogue::Study;
use tributary_render::forms::{self, Field};
use tributary_render::{checkboxes, facts, for_operators, message};
use zeroize::Zeroizing;

use super::{PageResult, RequestContext, run_blocking};
use crate::approval::briefs::REVEALS_CHANGE;
use crate::approval::steward_key::{KeyFile, KeyFileError, StewardKey};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::desk::service::ceremony::Purpose;
use crate::commands::desk::service::passkey;
use crate::commands::requests::approval::{ApprovalReceipt, ApprovalTerms, Submission};
use crate::commands::requests::decide::{
    Explanation, MAX_MESSAGE, MAX_REASON, approve_request, draft_approval, parse_duration,
    refuse_as, resolve, submit_approval, withdraw_approval,
};
use crate::commands::requests::{RequestStatus, request_status, studies};
use crate::commands::support::context::CommandContext;
use crate::consent::{ANY_VERSION, SignedApproval};
use crate::state::audit;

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
}

impl Subject<'_> {
    /// Returns the last day of a study or project, or `None` for a job.
    fn last_day(&self) -> Option<&str> {
        self.study.map(|study| study.until.as_str())
    }
}

/// The submitted decision form.
#[derive(Deserialize)]
pub struct DecisionForm {
    /// The action: `approve`, `deny`, `revoke` (all approvals) or `take-back` (only this steward's approval).
    what: String,
    /// The reason for a refusal. The take-back form calls it `take_back_reason`, because each field needs a unique ID
    /// on the page.
    #[serde(default, alias = "take_back_reason")]
    reason: String,
    /// The message for the requester.
    #[serde(default)]
    message: String,
    /// How long an approval is valid, such as `30d`.
    #[serde(default)]
    valid: String,
    /// The dataset version that the approval covers.
    #[serde(default)]
    version: String,
    /// `yes` if the approval covers the whole study, whatever `valid` and `version` say.
    #[serde(default)]
    whole_study: String,
    /// `yes` if a study's approval covers custom networks.
    #[serde(default)]
    own_networks: String,
    /// The digest from `last_refusal` at the time when the page was rendered.
    #[serde(default)]
    before: String,
    /// Identifies one rendering of the approval form.
    #[serde(default)]
    shown: String,
    #[serde(default, deserialize_with = "secret")]
    passphrase: Zeroizing<String>,
}

/// Deserialises a passphrase into memory that is zeroed when it is dropped.
fn secret<'de, D: Deserializer<'de>>(from: D) -> Result<Zeroizing<String>, D::Error> {
    String::deserialize(from).map(Zeroizing::new)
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
                } @else {
                    (approval())
                }
                @if let Some(steward_name) = &steward_name {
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
                    h3 { "Deny the request" }
                    (refusal_form(desk_request, subject, "deny", "Deny"))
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
        input type="hidden" name="shown" value=(time::OffsetDateTime::now_utc().unix_timestamp_nanos());
        (validity_field(max_days))
        @if let Some(study) = subject.study.filter(|study| !study.charter) {
            (whole_study_field(context, study))
            details { summary { "Versions of the data, and other terms" } (version) (networks) }
        } @else {
            (version)
        }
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

/// Returns a digest that changes with every refusal of a request, or an empty string if the request was never refused.
/// `hash` must be the full hash.
fn last_refusal(context: &CommandContext, hash: &str) -> String {
    let text = context.consent.refusals.get(hash).and_then(|it| serde_json::to_string(it).ok());
    let digest = text.map(|text| digest::digest(&digest::SHA256, text.as_bytes()));
    digest.map(hex::encode).unwrap_or_default()
}

/// Renders the checkbox that approves a study for as long as the policy allows, including refreshed data.
fn whole_study_field(context: &CommandContext, study: &Study) -> Markup {
    let period = match studies::whole_duration(context, study) {
        (_, true) => format!("until {}", study.until),
        (allowed, false) => {
            format!("for {} days, the policy's maximum", allowed.whole_days())
        }
    };
    let label = format!("Approve {period}, including refreshed data");
    let hint = format!(
        "Otherwise you approve one version. {REVEALS_CHANGE}. You can revoke either at any time."
    );
    checkboxes("whole_study", "Or the whole study", &hint, &[("yes", &label, false)])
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
        current_option.into_iter().chain([(ANY_VERSION, "Every version")]).collect();
    let value = version.unwrap_or(ANY_VERSION);
    let version_note = version.map_or("The dataset cannot be read now.".to_owned(), |version| {
        format!("The current version is {version}. A changed file or mapping, or other codes on the card, void an approval of only this version.")
    });
    let hint = format!("{version_note} If you expect the table to grow, approve every version.");
    Field { name: "version", label: "Version of the dataset", hint: &hint, value }.select(&choices)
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
        (Field { name, label: "Reason", hint, value: "" }.limited_text_input(MAX_REASON))
        @if what != "take-back" {
            details { summary { "Add a message to the researcher" } (message_field.limited_text_input(MAX_MESSAGE)) }
        }
    };
    let action = format!("/requests/{}", subject.request.hash);
    html! { div.refusal { (forms::post(&action, &desk_request.token, &fields, button)) } }
}

/// Handles a submitted decision.
pub async fn decide(
    Extension(desk_request): RequestContext,
    Path(hash): Path<String>,
    Form(decision_form): Form<DecisionForm>,
) -> PageResult {
    run_blocking(async {
        let context = desk_request.context().await?;
        if desk_request.steward.is_some() {
            desk_request.check_dataset(
                &context,
                &dataset_of(&context, &hash).await.map_err(failure_page)?,
            )?;
        }
        let (title, summary, note) = match decision_form.what.as_str() {
            "approve" if desk_request.steward.is_some() => {
                return ask_for_passkey(&desk_request, &context, &hash, &decision_form).await;
            }
            "approve" => {
                let mut signed_forms = desk_request.desk.signed_forms.lock().await;
                if signed_forms.contains(&decision_form.shown) {
                    let text = "This form was submitted before, and its approval was recorded then";
                    return Ok(confirmation_page("Nothing was signed again", &hash, text, None));
                }
                let ApprovalReceipt { summary, note } =
                    sign(&desk_request, &context, &hash, &decision_form).await?;
                signed_forms.extend(Some(decision_form.shown.clone()).filter(|id| !id.is_empty()));
                ("Approved", summary, note)
            }
            what @ ("deny" | "revoke" | "take-back") => {
                let is_too_long = decision_form.reason.chars().count() > MAX_REASON;
                let (reason, message) =
                    (decision_form.reason.as_str(), decision_form.message.as_str());
                if message.chars().count() > MAX_MESSAGE {
                    return Err(rejection_page(&format!(
                        "The message to the researcher may have at most {MAX_MESSAGE} characters."
                    )));
                }
                if is_too_long || (reason.trim().is_empty() && message.trim().is_empty()) {
                    return Err(rejection_page(&format!(
                        "Give a reason of at most {MAX_REASON} characters: the reason stays in this agency's audit log."
                    )));
                }
                if what == "take-back" {
                    let steward_name = current_steward(&desk_request)
                        .ok_or_else(|| rejection_page("The desk has no key file."))?;
                    let by = actor(&desk_request);
                    let outcome = withdraw_approval(
                        by,
                        &context,
                        &hash,
                        &steward_name,
                        &decision_form.reason,
                    )
                    .await;
                    return Ok(confirmation_page(
                        "Your approval was withdrawn",
                        &hash,
                        &outcome.map_err(failure_page)?,
                        None,
                    ));
                }
                let revoke = what == "revoke";
                let outcome = refuse_as(
                    actor(&desk_request),
                    &context,
                    &hash,
                    Explanation { reason, message },
                    revoke,
                )
                .await;
                let title = if revoke { "Revoked" } else { "Denied" };
                (title, outcome.map_err(failure_page)?.to_owned(), None)
            }
            _ => return Err(rejection_page("The form does not belong to this page.")),
        };
        Ok(confirmation_page(title, &hash, &summary, note.as_deref()))
    })
}

/// Renders the confirmation of a decision.
fn confirmation_page(title: &str, hash: &str, summary: &str, note: Option<&str>) -> PageContent {
    let main = html! {
        p.lead.text { (summary) "." }
        @if let Some(note) = note { p { "Note: " (message(note)) "." } }
        p { a href={ "/requests/" (hash) } { "Back to the request" } }
        p { a href="/requests" { "All requests" } }
    };
    PageContent::new(title, main)
}

/// Returns the dataset of the request with this hash prefix.
async fn dataset_of(context: &CommandContext, hash: &str) -> anyhow::Result<String> {
    Ok(match resolve(context, hash).await? {
        (_, Some(offered)) => offered.study.dataset,
        (job, None) => context.parse_job(&context.request(&job).await?)?.spec().dataset.clone(),
    })
}

/// The steward who is signed in, or whose key the desk was opened with.
fn current_steward(desk_request: &DeskRequest) -> Option<String> {
    desk_request.desk.steward_name(desk_request.steward.as_deref())
}

/// Returns the actor for the audit log. A refusal needs no signature, so the steward is the one named by the sign-in or
/// key file.
fn actor(desk_request: &DeskRequest) -> String {
    if let Some(steward) = &desk_request.steward {
        return steward.audit_log_name();
    }
    let operator = audit::describe_account();
    match current_steward(desk_request) {
        Some(name) => format!("{name} at the desk of {operator}"),
        None => operator,
    }
}

/// Approves with the steward's key, which is decrypted only for this call.
async fn sign(
    desk_request: &DeskRequest,
    context: &CommandContext,
    hash: &str,
    decision_form: &DecisionForm,
) -> Result<ApprovalReceipt, PageContent> {
    let Some(path) = &desk_request.desk.key else {
        return Err(rejection_page(
            "The desk was opened without a steward's key file (`--key FILE`).",
        ));
    };
    let passphrase = Some(decision_form.passphrase.as_str()).filter(|typed| !typed.is_empty());
    let key = StewardKey::load(path, passphrase).map_err(|error| match error {
        KeyFileError::Sealed { .. } => rejection_page("Type the passphrase of the key file."),
        KeyFileError::Passphrase { .. } => {
            rejection_page("The passphrase of the key file is incorrect.")
        }
        other => failure_page(other),
    })?;
    let (full_hash, _) = resolve(context, hash).await.map_err(failure_page)?;
    check_no_new_refusal(context, &full_hash, &decision_form.before)?;
    approve_request(context, hash, &key, decision_form.terms(context, hash).await?)
        .await
        .map_err(failure_page)
}

/// Drafts the approval statement, and shows it with the form that signs it by passkey.
async fn ask_for_passkey(
    desk_request: &DeskRequest,
    context: &CommandContext,
    hash: &str,
    decision_form: &DecisionForm,
) -> PageResult {
    let steward = &desk_request.signed_in()?.name;
    let key = passkey::require_usable(desk_request, context.consent.passkeys.get(steward))?;
    let statement =
        draft_approval(context, hash, steward, decision_form.terms(context, hash).await?)
            .await
            .map_err(failure_page)?;
    check_no_new_refusal(context, &statement.job, &decision_form.before)?;
    let name = match resolve(context, hash).await.map_err(failure_page)? {
        (_, Some(offered)) => format!("the {} {}", offered.study.noun(), offered.study.title),
        (job, None) => format!(
            "the job {}",
            request_status(context, &context.request(&job).await.map_err(failure_page)?)
                .label()
                .to_owned()
        ),
    };
    let is_any_version = statement.dataset_version == ANY_VERSION;
    let mut signed = vec![
        ("request", name),
        ("request hash", statement.job.clone()),
        ("dataset", statement.dataset.clone()),
        (
            "version",
            if is_any_version {
                "every version".to_owned()
            } else {
                statement.dataset_version.clone()
            },
        ),
        ("valid until", statement.expires.clone()),
        ("steward", steward.clone()),
    ];
    signed.extend(
        statement
            .own_networks
            .then(|| ("also covers", "jobs that use a custom network".to_owned())),
    );
    let request_url = format!("/requests/{}", statement.job);
    let purpose = Purpose::Approval {
        statement: Box::new(statement),
        last_refusal: decision_form.before.clone(),
    };
    let main = html! {
        p.lead { "Your passkey signs this approval. The approval takes effect only after you sign." }
        (facts(&signed))
        (passkey::form(desk_request, purpose, Some(key), "Sign with your passkey")?)
        p { a href=(request_url) { "Back to the request" } }
    };
    Ok(PageContent::new("Confirm your approval", main))
}

/// Submits an approval that a passkey signed. `before` is the digest of the request's last refusal at the time when the
/// steward viewed the request.
pub(super) async fn submit(
    desk_request: &DeskRequest,
    (hash, before): (&str, &str),
    signed: SignedApproval,
) -> PageResult {
    let context = desk_request.context().await?;
    desk_request
        .check_dataset(&context, &dataset_of(&context, hash).await.map_err(failure_page)?)?;
    check_no_new_refusal(&context, hash, before)?;
    let submission = Submission::with_passkey(&context.consent, signed, actor(desk_request));
    let submission = submission.map_err(passkey::confirmation_error)?;
    let ApprovalReceipt { summary, note } =
        submit_approval(&context, submission).await.map_err(failure_page)?;
    Ok(confirmation_page("Approved", hash, &summary, note.as_deref()))
}

/// Prevents an approval from overriding a refusal that the steward has not seen. `hash` must be the full hash.
fn check_no_new_refusal(
    context: &CommandContext,
    hash: &str,
    before: &str,
) -> Result<(), PageContent> {
    // Only a new refusal makes the page stale. A repeated approval, such as from a double click, passes this check.
    match context.consent.refusal(hash).filter(|_| before != last_refusal(context, hash)) {
        Some(refusal) => {
            let text = format!("Since this page was opened: {refusal}. Look at the request again.");
            Err(PageContent::error(StatusCode::CONFLICT, "Nothing was decided", &text))
        }
        None => Ok(()),
    }
}

impl DecisionForm {
    /// The terms of the approval that the form asks for.
    async fn terms(
        &self,
        context: &CommandContext,
        hash: &str,
    ) -> Result<ApprovalTerms<'_>, PageContent> {
        let expires = parse_duration(&self.valid).map_err(|problem| rejection_page(&problem))?;
        let any_version = self.version == ANY_VERSION;
        let reviewed_version = Some(self.version.as_str()).filter(|_| !any_version);
        let terms = ApprovalTerms {
            expires,
            any_version,
            own_networks: self.own_networks == "yes",
            expected_version: reviewed_version,
        };
        if self.whole_study != "yes" {
            return Ok(terms);
        }
        studies::for_whole_study(context, hash, terms).await.map_err(failure_page)
    }
}

fn rejection_page(why: &str) -> PageContent {
    PageContent::error(StatusCode::FORBIDDEN, "Nothing was decided", why)
}
