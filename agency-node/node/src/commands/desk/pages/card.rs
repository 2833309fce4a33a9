//! `/cards/DATASET`: shows a dataset's published card (its public description) and an editor. A change is previewed
//! with its problems before it is published.

use axum::Extension;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use maud::{Markup, html};
use serde::Deserialize;
use tributary_catalogue::{CardError, DatasetCard};
use tributary_render::forms::{self, Field};
use tributary_render::message;

use super::card_view::render_card;
use super::{PageResult, RequestContext, run_blocking};
use crate::commands::dataset::card::{
    Acceptance, Draft, card_facts, card_template, draft_card, misfits, own_rules, publish_card,
    study_exposure_warning, unhidden_columns, withdraw_card,
};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::desk::service::ceremony::Purpose;
use crate::commands::desk::service::{passkey, unlock};
use crate::commands::support::context::read_clock;
use crate::state::storage::{DatasetRow, Storage};

/// Height of the editor, in lines.
const EDITOR_LINES: u32 = 24;

/// The submitted form.
#[derive(Debug, Deserialize)]
pub struct Change {
    /// The action: `look` (preview), `publish` or `withdraw`.
    what: String,
    /// The card's TOML text.
    #[serde(default)]
    text: String,
}

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext, Path(name): Path<String>) -> PageResult {
    run_blocking(async {
        let storage = desk_request.storage().await?;
        let row = dataset(&storage, &name).await?;
        let cards = storage.cards().await.map_err(failure_page)?;
        // A card that this version cannot parse can still be replaced.
        let card = cards.get(&name).and_then(|text| DatasetCard::from_canonical(text).ok());
        let text = match &card {
            Some(card) => card.to_toml().map_err(anyhow::Error::from),
            None => card_template(&row),
        };
        let locked = locked_notice(&desk_request, &name).await?;
        let list = crate::problems::OpenProblems::load(&storage).await.map_err(failure_page)?;
        let fit = super::fit::sections(&desk_request, &list, &[&name], &card_url(&name)).await?;
        let main = html! {
            section {
                h2 { "Published card" }
                @match &card {
                    Some(card) => { (render_card(card)) },
                    None => { p { "This dataset has no readable card." } },
                }
            }
            (fit)
            section {
                h2 { @if card.is_some() { "Edit the card" } @else { "Create a card" } }
                (locked.unwrap_or_default())
                @match &text {
                    Ok(text) => { (editor_form(&desk_request, &name, text)) },
                    Err(problem) => { p.problem { "The table cannot be read now: " (message(&format!("{problem:#}"))) } },
                }
            }
            @if cards.contains_key(&name) {
                section {
                    h2 { "Card withdrawal" }
                    p { "Researchers will still see the dataset's name and declared record count, but not its card. \
                        They may have read the card already." }
                    (forms::post(&card_url(&name), &desk_request.token, &action_field("withdraw"), "Withdraw the card"))
                }
            }
        };
        Ok(PageContent::new(format!("Card of {name}"), main))
    })
}

/// Previews, publishes or withdraws a card.
pub async fn change(
    Extension(desk_request): RequestContext,
    Path(name): Path<String>,
    Form(change): Form<Change>,
) -> PageResult {
    // A card hides columns and sets terms of use, so changing it can authorise jobs. A signed-in steward must
    // therefore confirm the change with a passkey.
    run_blocking(apply(&desk_request, &name, &change, desk_request.steward.is_some()))
}

/// Applies a change that a passkey has confirmed: publishes `text`, or withdraws the card if `text` is `None`.
pub(super) async fn apply_confirmed(
    desk_request: &DeskRequest,
    name: &str,
    text: Option<String>,
) -> PageResult {
    let what = if text.is_some() { "publish" } else { "withdraw" }.to_owned();
    apply(desk_request, name, &Change { what, text: text.unwrap_or_default() }, false).await
}

/// Handles the card form. With `needs_passkey`, nothing is changed and the page asks for a passkey confirmation.
async fn apply(
    desk_request: &DeskRequest,
    name: &str,
    change: &Change,
    needs_passkey: bool,
) -> PageResult {
    let storage = desk_request.storage().await?;
    let row = dataset(&storage, name).await?;
    let (now, _) = read_clock(&storage).await.map_err(failure_page)?;
    let before = storage.cards().await.map_err(failure_page)?.remove(name).unwrap_or_default();
    if change.what == "withdraw" {
        if before.is_empty() {
            let text = "This dataset has no card.";
            return Err(PageContent::error(StatusCode::CONFLICT, "Nothing was changed", text));
        }
        if needs_passkey {
            let main = html! {
                p { "The dataset then has no terms of use, and the catalogue lists it without a card." }
                (unhidden_warning(&unhidden_columns(&before, None)))
                (passkey_confirmation_form(desk_request, name, (None, before), "Withdraw with your passkey").await?)
            };
            return Ok(PageContent::new(format!("Withdraw the card of {name}"), main));
        }
        let outcome = withdraw_card(&storage, name, &now).await.map_err(failure_page)?;
        return Ok(confirmation_page(&outcome, &unhidden_columns(&before, None), false));
    }
    // Browsers submit CRLF line endings.
    let text = change.text.replace("\r\n", "\n");
    if let Some(notice) = locked_notice(desk_request, name).await? {
        let main = html! { (notice) (editor_form(desk_request, name, &text)) };
        let page = PageContent::new(format!("Card of {name}: nothing was published"), main);
        return Ok(PageContent { status: StatusCode::FORBIDDEN, ..page });
    }
    let facts =
        card_facts(&desk_request.desk.dir, &storage, &row, &now).await.map_err(failure_page)?;
    let admit = async || {
        let draft = draft_card(&text, facts, &row)?;
        misfits::admit(&desk_request.desk.dir, &storage, &row, draft, Acceptance::default()).await
    };
    let Draft { card, mut warnings, conformance } = match admit().await {
        Ok(draft) => draft,
        Err(error) => return Ok(errors_page(desk_request, name, &text, &error)),
    };
    let study_warning =
        study_exposure_warning(&storage, &before, &card).await.map_err(failure_page)?;
    let findings = conformance.map(|fit| fit.findings(&card.codebook())).unwrap_or_default();
    warnings.extend(findings.into_iter().map(|finding| finding.text).chain(study_warning));
    warnings.extend(own_rules::dropped_warning(&before, &card));
    let unhidden = unhidden_columns(&before, Some(&card));
    if change.what == "publish" && !needs_passkey {
        let outcome = publish_card(&storage, &card, &now).await.map_err(failure_page)?;
        let is_retired = storage.retired().await.map_err(failure_page)?.contains_key(name);
        return Ok(confirmation_page(&outcome, &unhidden, is_retired));
    }
    let fields = html! { (action_field("publish")) input type="hidden" name="text" value=(text); };
    let publish = if needs_passkey {
        passkey_confirmation_form(
            desk_request,
            name,
            (Some(text.clone()), before),
            "Publish with your passkey",
        )
        .await?
    } else {
        forms::post(&card_url(name), &desk_request.token, &fields, "Publish")
    };
    let main = html! {
        section {
            h2 { "Preview of the card" }
            @for warning in &warnings { p.problem { (warning) } }
            (unhidden_warning(&unhidden))
            (render_card(&card))
            (publish)
        }
        section { h2 { "Edit the card" } (editor_form(desk_request, name, &text)) }
    };
    Ok(PageContent::new(format!("Card of {name}, not yet published"), main))
}

/// Renders the form that confirms a change with a passkey, or the reason why this steward cannot confirm it. `text` is
/// the new card, or `None` for a withdrawal, and `before` is the card that is published before the change.
async fn passkey_confirmation_form(
    desk_request: &DeskRequest,
    name: &str,
    (text, before): (Option<String>, String),
    button: &str,
) -> Result<Markup, PageContent> {
    let context = desk_request.context().await?;
    let registered = context.consent.passkeys.get(&desk_request.signed_in()?.name);
    match desk_request
        .check_dataset(&context, name)
        .and_then(|()| passkey::require_usable(desk_request, registered))
    {
        Ok(key) => passkey::form(
            desk_request,
            Purpose::Card { dataset: name.to_owned(), text, before },
            Some(key),
            button,
        ),
        Err(page) => Ok(page.main),
    }
}

/// Returns a notice if the signed-in steward may not preview a card. A preview is restricted because it checks the card
/// against the dataset's records. A desk that was opened with a local one-time link has no signed-in steward, so this
/// check is skipped and the node's policy is not loaded.
async fn locked_notice(
    desk_request: &DeskRequest,
    name: &str,
) -> Result<Option<Markup>, PageContent> {
    if desk_request.steward.is_none() {
        return Ok(None);
    }
    Ok(unlock::access_denied_notice(
        desk_request,
        &desk_request.context().await?,
        name,
        &card_url(name),
    ))
}

async fn dataset(storage: &Storage, name: &str) -> Result<DatasetRow, PageContent> {
    let datasets = storage.datasets().await.map_err(failure_page)?;
    let row = datasets.into_iter().find(|row| row.name == name);
    let text = "No such dataset is registered: see the list of cards.";
    row.ok_or_else(|| PageContent::error(StatusCode::NOT_FOUND, "There is no such dataset", text))
}

fn editor_form(desk_request: &DeskRequest, name: &str, text: &str) -> Markup {
    let hint = "The whole card is published, including column names: remove anything that is confidential. Bounds and \
        values must be public knowledge, never taken from the records.";
    let field = Field { name: "text", label: "The card, in TOML", hint, value: text };
    let fields = html! { (action_field("look")) (field.text_area(EDITOR_LINES)) };
    forms::post(&card_url(name), &desk_request.token, &fields, "Preview")
}

fn errors_page(
    desk_request: &DeskRequest,
    name: &str,
    text: &str,
    error: &anyhow::Error,
) -> PageContent {
    let mistakes: Vec<String> = match error.downcast_ref::<CardError>() {
        Some(card) => card.mistakes.iter().map(ToString::to_string).collect(),
        None => vec![format!("{error:#}")],
    };
    let main = html! {
        section {
            h2 { "Errors in the card" }
            ul { @for mistake in &mistakes { li { (mistake) } } }
        }
        section { h2 { "Edit the card" } (editor_form(desk_request, name, text)) }
    };
    let status = StatusCode::UNPROCESSABLE_ENTITY;
    PageContent {
        status,
        ..PageContent::new(format!("Card of {name}: nothing was published"), main)
    }
}

fn confirmation_page(outcome: &str, unhidden: &[String], is_retired: bool) -> PageContent {
    let main = html! {
        p.lead { (outcome) "." }
        (unhidden_warning(unhidden))
        @if is_retired { p.problem { "The dataset is retired: nobody sees its card until the dataset is reinstated." } }
        p { "The node's daemon sends this change to the aggregator as soon as it is connected." }
        p { a href="/cards" { "All cards" } }
    };
    PageContent::new("Done", main)
}

/// Warns about columns that are no longer hidden.
fn unhidden_warning(columns: &[String]) -> Markup {
    html! {
        @if !columns.is_empty() {
            p.problem {
                "These columns are no longer hidden, and jobs may read them: " (columns.join(", "))
                ". A card with " code { "hidden = true" } " for each hides them again."
            }
        }
    }
}

/// Renders the hidden form field that names the action.
fn action_field(action: &str) -> Markup {
    html! { input type="hidden" name="what" value=(action); }
}

fn card_url(name: &str) -> String {
    format!("/cards/{name}")
}
