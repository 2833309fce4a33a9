//! The forms for deciding on a job or study, and their handlers. The command layer decides whether an approval is
//! valid.

use aws_lc_rs::digest;
use axum::Extension;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use maud::{Markup, html};
use serde::{Deserialize, Deserializer};
use tributary_render::forms::{self, Field};
use tributary_render::{boxes, facts};
use zeroize::Zeroizing;

use super::{Answer, Here, at_once, in_a_page};
use crate::approval::steward_key::{KeyFile, KeyFileError, StewardKey};
use crate::commands::requests::approval::{Approved, Approving, Submission};
use crate::commands::requests::decide::{
    Explanation, MAX_MESSAGE, MAX_REASON, approve_request, draft_approval, refuse_as, resolve,
    span, submit_approval, take_back,
};
use crate::commands::requests::{State, state_of};
use crate::commands::support::context::CommandContext;
use crate::consent::{ANY_VERSION, SignedApproval};
use crate::desk::PageContent;
use crate::desk::gate::{Visit, problem, refused};
use crate::desk::service::ceremony::Purpose;
use crate::desk::service::passkey;
use crate::state::audit;

/// Days that a steward can choose among, as far as the policy allows them.
const DAYS: [u32; 6] = [1, 7, 30, 90, 180, 365];

/// The preselected validity, in days.
const USUAL: u32 = 30;

/// The request that is being decided.
pub struct Subject<'a> {
    /// The request and its status.
    pub request: &'a State,
    /// The last day of a study; `None` for a job.
    pub last_day: Option<&'a str>,
    /// Whether it is a study whose jobs may bring networks of their own.
    pub may_bring_networks: bool,
    /// Why no approval would help.
    pub refused: Option<String>,
}

/// The submitted decision form.
#[derive(Deserialize)]
pub struct Decided {
    /// `approve`, `deny`, `revoke` or `take-back`.
    what: String,
    /// The form that takes an approval back has another name for it, since each field needs its own ID on the page.
    #[serde(default, alias = "take_back_reason")]
    reason: String,
    /// For the requester.
    #[serde(default)]
    message: String,
    /// How long an approval is valid: `30d`.
    #[serde(default)]
    valid: String,
    /// For which version of the dataset.
    #[serde(default)]
    version: String,
    /// `yes` if the approval of a study covers networks that its jobs bring.
    #[serde(default)]
    own_networks: String,
    /// The digest from `last_refusal` at the time when the page was rendered.
    #[serde(default)]
    before: String,
    #[serde(default, deserialize_with = "secret")]
    passphrase: Zeroizing<String>,
}

fn secret<'de, D: Deserializer<'de>>(from: D) -> Result<Zeroizing<String>, D::Error> {
    String::deserialize(from).map(Zeroizing::new)
}

/// Renders the forms for the decisions that are currently possible.
pub fn section(here: &Visit, context: &CommandContext, subject: &Subject<'_>) -> Markup {
    let &State { ref hash, state, .. } = subject.request;
    let approvals = context.consent.approvals.get(hash);
    let is_approved = approvals.is_some_and(|approvals| !approvals.is_empty());
    let is_denied = context.consent.refused(hash).is_some();
    let many = approvals.is_some_and(|approvals| approvals.len() > 1);
    let own = own_name(here).filter(|own| approvals.is_some_and(|all| all.contains_key(own)));
    html! {
        section {
            h2 { "Your decision" }
            @if state == "over" {
                p { "This request has ended: nothing is left to decide." }
            } @else if let Err(page) = here.check_dataset(context, &subject.request.dataset) {
                (page.main)
            } @else {
                h3 { @if own.is_some() { "Approve it again" } @else { "Approve it" } }
                (approval(here, context, subject))
                @if let Some(own) = &own {
                    h3 { "Take your approval back" }
                    p { "This affects the approval of " (own) " only. Other approvals remain valid, and the request waits if too few remain." }
                    (refusal(here, subject, "take-back", "Take it back"))
                }
                @if is_approved {
                    h3 { @if many { "Revoke all approvals" } @else { "Revoke the approval" } }
                    (refusal(here, subject, "revoke", "Revoke"))
                } @else if !is_denied {
                    h3 { "Deny it" }
                    (refusal(here, subject, "deny", "Deny"))
                }
            }
        }
    }
}

fn approval(here: &Visit, context: &CommandContext, subject: &Subject<'_>) -> Markup {
    let State { hash, dataset, .. } = subject.request;
    if let Some(problem) = &subject.refused {
        return html! { p.problem { "No approval changes this: " (problem) "." } };
    }
    let (name, needs_passphrase) = match signer(here, context, hash) {
        Ok(signer) => signer,
        Err(remedy) => return remedy,
    };
    let version = match (context.version(dataset), subject.last_day) {
        _ if subject.request.kind == "project" => Markup::default(),
        (Ok(version), Some(_)) => either(Some(&version)),
        (Err(_), Some(_)) => either(None),
        (Ok(version), None) => html! {
            input type="hidden" name="version" value=(version);
            p { "For version " (version) " of " (dataset) " only: a changed file or mapping voids the approval." }
        },
        (Err(problem), None) => {
            return html! { p.problem { "The dataset cannot be read now: " (problem.to_string()) } };
        }
    };
    let hint = "The key file's passphrase. It is not stored.";
    let passphrase = Field { name: "passphrase", label: "Passphrase", hint, value: "" };
    let fields = html! {
        input type="hidden" name="what" value="approve";
        input type="hidden" name="before" value=(last_refusal(context, hash));
        (valid(context.policy.approval.max_days, subject.last_day))
        (version)
        @if subject.may_bring_networks { (networks()) }
        @if needs_passphrase { (passphrase.secret()) }
    };
    html! {
        p { "You sign as " strong { (name) } "." }
        (forms::post(&format!("/requests/{hash}"), &here.token, &fields, "Approve"))
    }
}

/// The steward who would sign and whether their key needs a passphrase, or what is missing for an approval.
fn signer(here: &Visit, context: &CommandContext, hash: &str) -> Result<(String, bool), Markup> {
    if let Some(steward) = &here.steward {
        passkey::usable(here, context.consent.passkeys.get(&steward.name))
            .map_err(|page| page.main)?;
        return Ok((steward.name.clone(), false));
    }
    let Some(key) = &here.desk.key else {
        let short = hash.get(..12).unwrap_or(hash);
        return Err(html! {
            p {
                "Approval requires the steward's key. Open the desk with " code { "agency-node desk --key FILE" }
                ", or approve it in a terminal: "
                code { "agency-node study approve " (short) " --key FILE" }
            }
        });
    };
    let key = KeyFile::look(key).map_err(|error| html! { p.problem { (error.to_string()) } })?;
    Ok((key.name, key.is_sealed))
}

/// Returns a digest that changes with every refusal of a request, or an empty string if there is none. `hash` must be
/// the full hash.
fn last_refusal(context: &CommandContext, hash: &str) -> String {
    let text = context.consent.refusals.get(hash).and_then(|it| serde_json::to_string(it).ok());
    let digest = text.map(|text| digest::digest(&digest::SHA256, text.as_bytes()));
    digest.map(hex::encode).unwrap_or_default()
}

/// Renders the choice of validity, up to the policy's maximum.
fn valid(most: u32, last_day: Option<&str>) -> Markup {
    let mut days: Vec<u32> = DAYS.into_iter().filter(|days| *days < most).collect();
    days.push(most);
    let usual = days.iter().copied().filter(|days| *days <= USUAL).max().unwrap_or(most);
    let words = |days: &u32| match days {
        1 => ("1d".to_owned(), "1 day".to_owned()),
        days => (format!("{days}d"), format!("{days} days")),
    };
    let choices: Vec<(String, String)> = days.iter().map(words).collect();
    let choices: Vec<(&str, &str)> =
        choices.iter().map(|(v, w)| (v.as_str(), w.as_str())).collect();
    let hint = match last_day {
        Some(day) => format!("It ends on the last day at the latest, {day}."),
        None => String::new(),
    };
    let value = format!("{usual}d");
    Field { name: "valid", label: "How long", hint: &hint, value: &value }.choice(&choices)
}

/// Renders the choice of dataset version for a study's approval.
fn either(version: Option<&str>) -> Markup {
    // Keep the labels short, because a drop-down list truncates them in a narrow window.
    let this = version.map(|version| (version, "Only this version"));
    let choices: Vec<_> = this.into_iter().chain([(ANY_VERSION, "Every version")]).collect();
    let value = version.unwrap_or(ANY_VERSION);
    let now = version.map_or("The dataset cannot be read now.".to_owned(), |version| {
        format!("The current version is {version}. A changed file or mapping voids an approval of only this version.")
    });
    let hint = format!("{now} Choose every version for tables that grow.");
    Field { name: "version", label: "Version of the dataset", hint: &hint, value }.choice(&choices)
}

/// Renders the checkbox that extends a study's approval to unseen custom networks.
fn networks() -> Markup {
    let hint = "Custom networks consist of operations that this node supports, and contain no code. Without this option, each \
     such job needs your approval.";
    let choice = ("yes", "Also for jobs that use a custom network", false);
    boxes("own_networks", "Networks", hint, &[choice])
}

fn refusal(here: &Visit, subject: &Subject<'_>, what: &str, button: &str) -> Markup {
    let hint = match (what, subject.last_day) {
        ("deny" | "take-back", _) => "It stays in this agency's audit log.",
        _ if subject.request.kind == "project" => {
            "It stays in this agency's audit log. The agency leaves the project, whose jobs end here."
        }
        (_, None) => "It stays in this agency's audit log. The job ends here permanently.",
        (_, Some(_)) => "It stays in this agency's audit log. All jobs of the study end here.",
    };
    let readers = match subject.last_day {
        Some(_) => {
            "The researcher, the central team and everybody who may see the request can read it."
        }
        None => {
            "The researcher, the central team, everybody who may see the job and its other agencies can read it, and \
             it stays in the signed job log."
        }
    };
    let leaves = format!(
        "Optional. This text LEAVES the agency. {readers} Write nothing about records or people in your data."
    );
    let message =
        Field { name: "message", label: "Message to the researcher", hint: &leaves, value: "" };
    let name = if what == "take-back" { "take_back_reason" } else { "reason" };
    let fields = html! {
        input type="hidden" name="what" value=(what);
        (Field { name, label: "Why", hint, value: "" }.short_line(MAX_REASON))
        @if what != "take-back" { (message.short_line(MAX_MESSAGE)) }
    };
    forms::post(&format!("/requests/{}", subject.request.hash), &here.token, &fields, button)
}

/// Handles a submitted decision.
pub async fn decide(
    Extension(here): Here,
    Path(hash): Path<String>,
    Form(decided): Form<Decided>,
) -> Answer {
    at_once(async {
        let context = here.context().await?;
        if here.steward.is_some() {
            here.check_dataset(&context, &dataset_of(&context, &hash).await.map_err(refused)?)?;
        }
        let (title, words, note) = match decided.what.as_str() {
            "approve" if here.steward.is_some() => {
                return ask_for_passkey(&here, &context, &hash, &decided).await;
            }
            "approve" => {
                let Approved { words, note } = sign(&here, &context, &hash, &decided).await?;
                ("Approved", words, note)
            }
            what @ ("deny" | "revoke" | "take-back") => {
                let is_long = decided.reason.chars().count() > MAX_REASON;
                let (reason, message) = (decided.reason.as_str(), decided.message.as_str());
                if message.chars().count() > MAX_MESSAGE {
                    return Err(nothing(&format!(
                        "The message to the researcher may have at most {MAX_MESSAGE} characters."
                    )));
                }
                if is_long || (reason.trim().is_empty() && message.trim().is_empty()) {
                    return Err(nothing(&format!(
                        "Say why, in at most {MAX_REASON} characters: the reason stays in this agency's audit log."
                    )));
                }
                if what == "take-back" {
                    let own =
                        own_name(&here).ok_or_else(|| nothing("The desk has no key file."))?;
                    let by = who(&here);
                    let said = take_back(by, &context, &hash, &own, &decided.reason).await;
                    return Ok(done("Taken back", &hash, &said.map_err(refused)?, None));
                }
                let revoke = what == "revoke";
                let said =
                    refuse_as(who(&here), &context, &hash, Explanation { reason, message }, revoke)
                        .await;
                let title = if revoke { "Revoked" } else { "Denied" };
                (title, said.map_err(refused)?.to_owned(), None)
            }
            _ => return Err(nothing("The form does not belong to this page.")),
        };
        Ok(done(title, &hash, &words, note.as_deref()))
    })
}

/// Renders the confirmation of a decision.
fn done(title: &str, hash: &str, words: &str, note: Option<&str>) -> PageContent {
    let main = html! {
        p.lead.text { (words) "." }
        @if let Some(note) = note { p { "Note: " (in_a_page(note)) "." } }
        p { a href={ "/requests/" (hash) } { "Back to the request" } }
        p { a href="/requests" { "All requests" } }
    };
    PageContent::new(title, main)
}

/// Returns the dataset of the request with this hash prefix.
async fn dataset_of(context: &CommandContext, hash: &str) -> anyhow::Result<String> {
    Ok(match resolve(context, hash).await? {
        (_, Some(offered)) => offered.study.dataset,
        (job, None) => context.read(&context.request(&job).await?)?.spec().dataset.clone(),
    })
}

/// The steward who is signed in, or whose key the desk was opened with.
fn own_name(here: &Visit) -> Option<String> {
    if let Some(steward) = &here.steward {
        return Some(steward.name.clone());
    }
    KeyFile::look(here.desk.key.as_deref()?).ok().map(|key| key.name)
}

/// Returns the actor for the audit log. A refusal needs no signature, so the steward is the one named by the sign-in or
/// key file.
fn who(here: &Visit) -> String {
    if let Some(steward) = &here.steward {
        return steward.in_record();
    }
    let operator = audit::operator();
    match own_name(here) {
        Some(name) => format!("{name} at the desk of {operator}"),
        None => operator,
    }
}

/// Approves with the steward's key, which is decrypted only for this call.
async fn sign(
    here: &Visit,
    context: &CommandContext,
    hash: &str,
    decided: &Decided,
) -> Result<Approved, PageContent> {
    let Some(path) = &here.desk.key else {
        return Err(nothing("The desk was opened without a steward's key file (`--key FILE`)."));
    };
    let passphrase = Some(decided.passphrase.as_str()).filter(|typed| !typed.is_empty());
    let key = StewardKey::load(path, passphrase).map_err(|error| match error {
        KeyFileError::Sealed { .. } => nothing("Type the passphrase of the key file."),
        KeyFileError::Passphrase { .. } => nothing("This is not the passphrase of the key file."),
        other => refused(other),
    })?;
    let (whole, _) = resolve(context, hash).await.map_err(refused)?;
    check_no_new_refusal(context, &whole, &decided.before)?;
    approve_request(context, hash, &key, decided.terms()?).await.map_err(refused)
}

/// Drafts the statement, and shows it with the form that signs it by passkey.
async fn ask_for_passkey(
    here: &Visit,
    context: &CommandContext,
    hash: &str,
    decided: &Decided,
) -> Answer {
    let steward = &here.signed_in()?.name;
    let key = passkey::usable(here, context.consent.passkeys.get(steward))?;
    let statement =
        draft_approval(context, hash, steward, decided.terms()?).await.map_err(refused)?;
    check_no_new_refusal(context, &statement.job, &decided.before)?;
    let name = match resolve(context, hash).await.map_err(refused)? {
        (_, Some(offered)) => format!("the {} {}", offered.study.word(), offered.study.title),
        (job, None) => format!(
            "the job {}",
            state_of(context, &context.request(&job).await.map_err(refused)?).name
        ),
    };
    let is_any = statement.dataset_version == ANY_VERSION;
    let mut signed = vec![
        ("request", name),
        ("its hash", statement.job.clone()),
        ("dataset", statement.dataset.clone()),
        (
            "version",
            if is_any { "every version".to_owned() } else { statement.dataset_version.clone() },
        ),
        ("valid until", statement.expires.clone()),
        ("steward", steward.clone()),
    ];
    signed.extend(
        statement
            .own_networks
            .then(|| ("also covers", "jobs that use a custom network".to_owned())),
    );
    let back = format!("/requests/{}", statement.job);
    let purpose =
        Purpose::Approval { statement: Box::new(statement), last_refusal: decided.before.clone() };
    let main = html! {
        p.lead { "Your passkey signs this approval. Nothing is decided before that." }
        (facts(&signed))
        (passkey::form(here, purpose, Some(key), "Sign with your passkey")?)
        p { a href=(back) { "Back to the request" } }
    };
    Ok(PageContent::new("Confirm your approval", main))
}

/// Submits an approval that a passkey signed. `before` is the digest of the request's last refusal when the steward
/// viewed it.
pub(super) async fn submit(
    here: &Visit,
    (hash, before): (&str, &str),
    signed: SignedApproval,
) -> Answer {
    let context = here.context().await?;
    here.check_dataset(&context, &dataset_of(&context, hash).await.map_err(refused)?)?;
    check_no_new_refusal(&context, hash, before)?;
    let submission = Submission::with_passkey(&context.consent, signed, who(here));
    let submission = submission.map_err(passkey::unconfirmed)?;
    let Approved { words, note } = submit_approval(&context, submission).await.map_err(refused)?;
    Ok(done("Approved", hash, &words, note.as_deref()))
}

/// Prevents an approval from overriding a refusal that the steward has not seen. `hash` must be the full hash.
fn check_no_new_refusal(
    context: &CommandContext,
    hash: &str,
    before: &str,
) -> Result<(), PageContent> {
    // A repeated approval, such as from a double click, is harmless.
    match context.consent.refusal(hash).filter(|_| before != last_refusal(context, hash)) {
        Some(refusal) => {
            let text = format!("Since this page was opened: {refusal}. Look at the request again.");
            Err(problem(StatusCode::CONFLICT, "Nothing was decided", &text))
        }
        None => Ok(()),
    }
}

impl Decided {
    /// The terms of the approval that the form asks for.
    fn terms(&self) -> Result<Approving<'_>, PageContent> {
        let expires = span(&self.valid).map_err(|problem| nothing(&problem))?;
        let any_version = self.version == ANY_VERSION;
        let seen = Some(self.version.as_str()).filter(|_| !any_version);
        Ok(Approving { expires, any_version, own_networks: self.own_networks == "yes", seen })
    }
}

fn nothing(why: &str) -> PageContent {
    problem(StatusCode::FORBIDDEN, "Nothing was decided", why)
}
