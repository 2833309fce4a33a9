//! `/cards/DATASET`: the card as others see it, and a text to change it: first looked at with all that is wrong with it,
//! then published.

use axum::Extension;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use maud::{Markup, html};
use serde::Deserialize;
use tributary_job::catalogue::{CardError, DatasetCard};
use tributary_render::forms::{self, Field};

use super::shown::shown;
use super::{Answer, Here, at_once};
use crate::commands::dataset::card::{
    Draft, draft, facts, form, publish_card, read_by_studies, shown_again, withdraw_card,
};
use crate::commands::support::context::read_clock;
use crate::desk::PageContent;
use crate::desk::gate::{Visit, problem, refused};
use crate::desk::service::ceremony::Purpose;
use crate::desk::service::{passkey, unlock};
use crate::state::storage::{DatasetRow, Storage};

/// Lines of the text that are seen at once.
const LINES: u32 = 24;

/// What a form sends.
#[derive(Debug, Deserialize)]
pub struct Change {
    /// `look`, `publish` or `withdraw`.
    what: String,
    /// The card as a file.
    #[serde(default)]
    text: String,
}

/// The page.
pub async fn page(Extension(here): Here, Path(name): Path<String>) -> Answer {
    at_once(async {
        let storage = here.storage().await?;
        let row = dataset(&storage, &name).await?;
        let cards = storage.cards().await.map_err(refused)?;
        // One that this software cannot read can be published again.
        let card = cards.get(&name).and_then(|text| DatasetCard::from_canonical(text).ok());
        let text = match &card {
            Some(card) => card.to_toml().map_err(anyhow::Error::from),
            None => form(&row),
        };
        let locked = locked_notice(&here, &name).await?;
        let main = html! {
            section {
                h2 { "What others see" }
                @match &card {
                    Some(card) => { (shown(card)) },
                    None => { p { "Nothing: this dataset has no card that can be read." } },
                }
            }
            section {
                h2 { @if card.is_some() { "Change it" } @else { "Write one" } }
                (locked.unwrap_or_default())
                @match &text {
                    Ok(text) => { (text_to_look_at(&here, &name, text)) },
                    Err(problem) => { p.problem { "The table cannot be read now: " (format!("{problem:#}")) } },
                }
            }
            @if cards.contains_key(&name) {
                section {
                    h2 { "Withdraw it" }
                    p { "Nobody finds the dataset any more. Others may have read the card already." }
                    (forms::post(&address(&name), &here.token, &what("withdraw"), "Withdraw the card"))
                }
            }
        };
        Ok(PageContent::new(format!("Card of {name}"), main))
    })
}

/// Looks at a text, or publishes or withdraws a card.
pub async fn change(
    Extension(here): Here,
    Path(name): Path<String>,
    Form(change): Form<Change>,
) -> Answer {
    // A card hides columns and sets terms, so its change can let jobs run: a sign-in alone must not make one.
    at_once(apply(&here, &name, &change, here.steward.is_some()))
}

/// Publishes the text that a passkey has confirmed, or withdraws the card without one.
pub(super) async fn apply_confirmed(here: &Visit, name: &str, text: Option<String>) -> Answer {
    let what = if text.is_some() { "publish" } else { "withdraw" }.to_owned();
    apply(here, name, &Change { what, text: text.unwrap_or_default() }, false).await
}

/// With `needs_passkey` it changes nothing, and asks for the confirmation.
async fn apply(here: &Visit, name: &str, change: &Change, needs_passkey: bool) -> Answer {
    let storage = here.storage().await?;
    let row = dataset(&storage, name).await?;
    let (now, _) = read_clock(&storage).await.map_err(refused)?;
    let before = storage.cards().await.map_err(refused)?.remove(name).unwrap_or_default();
    if change.what == "withdraw" {
        if before.is_empty() {
            let text = "This dataset has no card.";
            return Err(problem(StatusCode::CONFLICT, "Nothing was changed", text));
        }
        if needs_passkey {
            let main = html! {
                p { "The dataset then has no terms, and nobody finds it any more." }
                (hidden_no_more(&shown_again(&before, None)))
                (confirmation(here, name, (None, before), "Withdraw with your passkey").await?)
            };
            return Ok(PageContent::new(format!("Withdraw the card of {name}"), main));
        }
        let done = withdraw_card(&storage, name, &now).await.map_err(refused)?;
        return Ok(done_with(&done, &shown_again(&before, None), false));
    }
    // Browsers end lines as old terminals did.
    let text = change.text.replace("\r\n", "\n");
    if let Some(notice) = locked_notice(here, name).await? {
        let main = html! { (notice) (text_to_look_at(here, name, &text)) };
        let page = PageContent::new(format!("Card of {name}: nothing was published"), main);
        return Ok(PageContent { status: StatusCode::FORBIDDEN, ..page });
    }
    let facts = facts(&here.desk.dir, &storage, &row, &now).await.map_err(refused)?;
    let Draft { card, warnings } = match draft(&text, facts, &row) {
        Ok(draft) => draft,
        Err(error) => return Ok(mistaken(here, name, &text, &error)),
    };
    let by_studies = read_by_studies(&storage, &before, &card).await.map_err(refused)?;
    let warnings: Vec<String> = warnings.into_iter().chain(by_studies).collect();
    let again = shown_again(&before, Some(&card));
    if change.what == "publish" && !needs_passkey {
        let done = publish_card(&storage, &card, &now).await.map_err(refused)?;
        let is_retired = storage.retired().await.map_err(refused)?.contains_key(name);
        return Ok(done_with(&done, &again, is_retired));
    }
    let fields = html! { (what("publish")) input type="hidden" name="text" value=(text); };
    let publish = if needs_passkey {
        confirmation(here, name, (Some(text.clone()), before), "Publish with your passkey").await?
    } else {
        forms::post(&address(name), &here.token, &fields, "Publish")
    };
    let main = html! {
        section {
            h2 { "What others will see" }
            @for warning in &warnings { p.problem { (warning) } }
            (hidden_no_more(&again))
            (shown(&card))
            (publish)
        }
        section { h2 { "Change it" } (text_to_look_at(here, name, &text)) }
    };
    Ok(PageContent::new(format!("Card of {name}, not yet published"), main))
}

/// The form that confirms a new text by passkey, or why this steward cannot. `before` is the published card.
async fn confirmation(
    here: &Visit,
    name: &str,
    (text, before): (Option<String>, String),
    button: &str,
) -> Result<Markup, PageContent> {
    let context = here.context().await?;
    let registered = context.consent.passkeys.get(&here.signed_in()?.name);
    match here.check_dataset(&context, name).and_then(|()| passkey::usable(here, registered)) {
        Ok(key) => passkey::form(
            here,
            Purpose::Card { dataset: name.to_owned(), text, before },
            Some(key),
            button,
        ),
        Err(page) => Ok(page.main),
    }
}

/// Why a signed-in steward cannot preview a card, which reads the records. The desk of a link works without a policy.
async fn locked_notice(here: &Visit, name: &str) -> Result<Option<Markup>, PageContent> {
    if here.steward.is_none() {
        return Ok(None);
    }
    Ok(unlock::obstacle(here, &here.context().await?, name, &address(name)))
}

async fn dataset(storage: &Storage, name: &str) -> Result<DatasetRow, PageContent> {
    let datasets = storage.datasets().await.map_err(refused)?;
    let row = datasets.into_iter().find(|row| row.name == name);
    let text = "No such dataset is registered: the list of cards has those that are.";
    row.ok_or_else(|| problem(StatusCode::NOT_FOUND, "There is no such dataset", text))
}

fn text_to_look_at(here: &Visit, name: &str, text: &str) -> Markup {
    let hint = "All of it is published as it is, names of columns too: take out what is not for others. Bounds and values \
                are public knowledge, never taken from the records.";
    let field = Field { name: "text", label: "The card, in TOML", hint, value: text };
    let fields = html! { (what("look")) (field.lines(LINES)) };
    forms::post(&address(name), &here.token, &fields, "Preview")
}

fn mistaken(here: &Visit, name: &str, text: &str, error: &anyhow::Error) -> PageContent {
    let mistakes: Vec<String> = match error.downcast_ref::<CardError>() {
        Some(card) => card.mistakes.iter().map(ToString::to_string).collect(),
        None => vec![format!("{error:#}")],
    };
    let main = html! {
        section {
            h2 { "What is wrong" }
            ul { @for mistake in &mistakes { li { (mistake) } } }
        }
        section { h2 { "Change it" } (text_to_look_at(here, name, text)) }
    };
    let status = StatusCode::UNPROCESSABLE_ENTITY;
    PageContent {
        status,
        ..PageContent::new(format!("Card of {name}: nothing was published"), main)
    }
}

fn done_with(done: &str, again: &[String], is_retired: bool) -> PageContent {
    let main = html! {
        p.lead { (done) "." }
        (hidden_no_more(again))
        @if is_retired { p.problem { "The dataset is retired: nobody sees its card until that is undone." } }
        p { "The aggregator hears of it from the running daemon." }
        p { a href="/cards" { "All cards" } }
    };
    PageContent::new("Done", main)
}

/// Columns that jobs may read from now on.
fn hidden_no_more(columns: &[String]) -> Markup {
    html! {
        @if !columns.is_empty() {
            p.problem {
                "Nothing hides these columns any more, and jobs may read them: " (columns.join(", "))
                ". A card with " code { "hidden = true" } " for each hides them again."
            }
        }
    }
}

fn what(what: &str) -> Markup {
    html! { input type="hidden" name="what" value=(what); }
}

fn address(name: &str) -> String {
    format!("/cards/{name}")
}
