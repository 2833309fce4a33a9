//! Handles a data steward's decision about a job or study in the desk (the stewards' web interface). Approvals are validated
//! by the functions that the `tributary node study` commands also use.

pub(super) mod forms;

use aws_lc_rs::digest;
use axum::Extension;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use maud::html;
use serde::{Deserialize, Deserializer};
use tributary_render::{facts, message};
use zeroize::Zeroizing;

use super::{PageResult, RequestContext, run_blocking};
use crate::approval::steward_key::{KeyFileError, StewardKey};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::desk::service::ceremony::Purpose;
use crate::commands::desk::service::passkey;
use crate::commands::requests::approval::{ApprovalReceipt, ApprovalTerms, Submission};
use crate::commands::requests::decide::{
    Explanation, MAX_MESSAGE, MAX_REASON, approve_request, draft_approval, parse_duration,
    refuse_as, resolve, submit_approval, withdraw_approval,
};
use crate::commands::requests::{request_status, studies};
use crate::commands::support::context::CommandContext;
use crate::consent::{ANY_VERSION, SignedApproval};
use crate::state::audit;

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
    /// `yes` if a job's agencies become the standing set.
    #[serde(default)]
    standing_set: String,
    /// The digest from `last_refusal` at the time when the page was rendered.
    #[serde(default)]
    before: String,
    /// Identifies one rendering of the form.
    #[serde(default)]
    shown: String,
    #[serde(default, deserialize_with = "secret")]
    passphrase: Zeroizing<String>,
}

/// Deserialises a passphrase into memory that is zeroed when it is dropped.
fn secret<'de, D: Deserializer<'de>>(from: D) -> Result<Zeroizing<String>, D::Error> {
    String::deserialize(from).map(Zeroizing::new)
}

/// Returns a digest that changes with every refusal of a request, or an empty string if the request was never refused.
/// `hash` must be the full hash.
fn last_refusal(context: &CommandContext, hash: &str) -> String {
    let text = context.consent.refusals.get(hash).and_then(|it| serde_json::to_string(it).ok());
    let digest = text.map(|text| digest::digest(&digest::SHA256, text.as_bytes()));
    digest.map(hex::encode).unwrap_or_default()
}

/// Handles a submitted decision. If it cannot be taken, the request's page is shown again with the reason.
pub async fn decide(
    Extension(desk_request): RequestContext,
    Path(hash): Path<String>,
    Form(form): Form<DecisionForm>,
) -> PageResult {
    run_blocking(async {
        let problem = match handle(&desk_request, &hash, &form).await {
            Ok(page) => return Ok(page),
            Err(problem) => problem,
        };
        let Ok(request) = super::request::render(&desk_request, &hash).await else {
            return Err(problem);
        };
        let main =
            html! { section.attention { h2 { (problem.title) } (problem.main) } (request.main) };
        Err(PageContent { status: problem.status, main, ..request })
    })
}

async fn handle(desk_request: &DeskRequest, hash: &str, form: &DecisionForm) -> PageResult {
    let context = desk_request.context().await?;
    if desk_request.steward.is_some() {
        let dataset = dataset_of(&context, hash).await.map_err(failure_page)?;
        desk_request.check_dataset(&context, &dataset)?;
        if form.what == "approve" {
            return ask_for_passkey(desk_request, &context, hash, form).await;
        }
    }
    let action = async {
        if form.what != "approve" {
            return refuse(desk_request, &context, hash, form).await;
        }
        let ApprovalReceipt { summary, note } = sign(desk_request, &context, hash, form).await?;
        Ok(confirmation_page("Approved", hash, &summary, note.as_deref()))
    };
    desk_request.once(&form.shown, &format!("/requests/{hash}"), action).await
}

/// Denies a request, revokes all its approvals, or withdraws the steward's own.
async fn refuse(
    desk_request: &DeskRequest,
    context: &CommandContext,
    hash: &str,
    form: &DecisionForm,
) -> PageResult {
    let (reason, message) = (form.reason.as_str(), form.message.as_str());
    if message.chars().count() > MAX_MESSAGE {
        return Err(rejection_page(&format!(
            "The message to the researcher may have at most {MAX_MESSAGE} characters."
        )));
    }
    if reason.chars().count() > MAX_REASON
        || (reason.trim().is_empty() && message.trim().is_empty())
    {
        return Err(rejection_page(&format!(
            "Give a reason of at most {MAX_REASON} characters: the reason stays in this agency's audit log."
        )));
    }
    let (by, explanation) = (audit::describe_account(), Explanation { reason, message });
    let (title, outcome) = match form.what.as_str() {
        "take-back" => {
            let steward = current_steward(desk_request)
                .ok_or_else(|| rejection_page("The desk has no key file."))?;
            (
                "Your approval was withdrawn",
                withdraw_approval(by, context, hash, &steward, reason).await,
            )
        }
        "revoke" => {
            ("Revoked", refuse_as(by, context, hash, explanation, true).await.map(str::to_owned))
        }
        "deny" => {
            ("Denied", refuse_as(by, context, hash, explanation, false).await.map(str::to_owned))
        }
        _ => return Err(rejection_page("The form does not belong to this page.")),
    };
    Ok(confirmation_page(title, hash, &outcome.map_err(failure_page)?, None))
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
    signed.extend(
        statement
            .standing_set
            .then(|| ("also", "makes the job's agencies the standing set".to_owned())),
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
    let submission = Submission::with_passkey(&context.consent, signed, audit::describe_account());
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
        let reviewed_version =
            Some(self.version.as_str()).filter(|version| *version != ANY_VERSION);
        let terms = ApprovalTerms {
            expires,
            standing_set: self.standing_set == "yes",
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
