//! `/cards/DATASET`: shows a dataset's published card (its public description) and an editor. A change is previewed
//! with its problems before it is published.

mod editor;
mod view;

use axum::Extension;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use maud::{Markup, html};
use tributary_catalogue::{CardError, DatasetCard, card_digest};
use tributary_render::message;

pub use self::editor::{Change, Drafts};
use self::view::{render_card, render_changes};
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

/// Why a local desk without a key changes no card. A card sets terms of use and hides columns, so it can authorise jobs.
const NEEDS_KEY: &str = "This desk was opened without a steward's key, so it cannot change a card. Your node's operator can \
    open it with the key.";

/// A dataset's card as it is now.
struct CardPage<'a> {
    desk_request: &'a DeskRequest,
    storage: Storage,
    row: DatasetRow,
    address: String,
    /// The canonical text of the published card, or an empty string.
    published: String,
    /// The same, or the text of a withdrawn card.
    newest: String,
}

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext, Path(name): Path<String>) -> PageResult {
    run_blocking(async { CardPage::load(&desk_request, &name).await?.render().await })
}

/// Previews, publishes or withdraws a card.
pub async fn change(
    Extension(desk_request): RequestContext,
    Path(name): Path<String>,
    Form(change): Form<Change>,
) -> PageResult {
    // Browsers submit CRLF line endings.
    let change = Change { text: change.text.replace("\r\n", "\n"), ..change };
    run_blocking(async {
        // A signed-in steward confirms a change with a passkey instead.
        let takes_effect =
            desk_request.steward.is_none() && ["publish", "withdraw-now"].contains(&&*change.what);
        let action = async {
            CardPage::load(&desk_request, &name).await?.apply(&change, takes_effect).await
        };
        if takes_effect {
            desk_request.once(&change.shown, &card_url(&name), action).await
        } else {
            action.await
        }
    })
}

/// Applies a change that a passkey has confirmed: publishes `text`, or withdraws the card if `text` is `None`.
pub(super) async fn apply_confirmed(
    desk_request: &DeskRequest,
    name: &str,
    text: Option<String>,
) -> PageResult {
    let what = if text.is_some() { "publish" } else { "withdraw-now" }.to_owned();
    let change = Change { what, text: text.unwrap_or_default(), ..Change::default() };
    CardPage::load(desk_request, name).await?.apply(&change, true).await
}

impl<'a> CardPage<'a> {
    async fn load(desk_request: &'a DeskRequest, name: &str) -> Result<Self, PageContent> {
        let storage = desk_request.storage().await?;
        let row = dataset(&storage, name).await?;
        let published =
            storage.cards().await.map_err(failure_page)?.remove(name).unwrap_or_default();
        let newest = storage.newest_card(name).await.map_err(failure_page)?;
        Ok(Self { desk_request, storage, row, address: card_url(name), published, newest })
    }

    /// Returns a form with this text, which builds on the card that is published now.
    fn start_change(&self, text: String) -> Change {
        let base = hex::encode(card_digest(self.published.as_bytes()).0);
        Change { text, base: Some(base), ..Change::default() }
    }

    fn has_key(&self) -> bool {
        self.desk_request.steward.is_some() || self.desk_request.desk.key.is_some()
    }

    async fn render(&self) -> PageResult {
        let (desk_request, name, address) = (self.desk_request, &self.row.name, &self.address);
        // A card that this version cannot parse can still be replaced.
        let card = DatasetCard::from_canonical(&self.published).ok();
        let draft = Drafts::find(desk_request, name);
        let text = match DatasetCard::from_canonical(&self.newest) {
            Ok(newest) => newest.to_toml().map_err(anyhow::Error::from),
            Err(_) => card_template(&self.row),
        };
        let editor = draft.clone().map_or_else(|| text.map(|text| self.start_change(text)), Ok);
        let locked = locked_notice(desk_request, name).await?;
        let list =
            crate::problems::OpenProblems::load(&self.storage).await.map_err(failure_page)?;
        let fit = super::fit::sections(desk_request, &list, &[name], address).await?;
        let empty = self.start_change(String::new());
        let main = html! {
            section {
                h2 { "Published card" }
                @match &card {
                    Some(card) => { (render_card(card)) },
                    None if self.published != self.newest => { p { "The card is withdrawn, and its hidden columns stay hidden. You can publish it again below." } },
                    None => { p { "This dataset has no readable card." } },
                }
            }
            (fit)
            section {
                h2 { @if card.is_some() { "Edit the card" } @else { "Create a card" } }
                (locked.unwrap_or_default())
                @if !self.has_key() { p.problem { (NEEDS_KEY) } }
                @if draft.is_some() {
                    p.problem { "The editor has your own text, which is not published yet." }
                    (empty.render_button(desk_request, address, "discard", "Discard my text"))
                }
                @match &editor {
                    Ok(change) => { (change.render_editor(desk_request, address)) },
                    Err(problem) => { (describe_unreadable(problem)) },
                }
            }
            @if !self.published.is_empty() && self.has_key() {
                section {
                    h2 { "Card withdrawal" }
                    (empty.render_button(desk_request, address, "withdraw", "Withdraw the card"))
                }
            }
        };
        Ok(PageContent::new(format!("Card of {name}"), main))
    }

    /// Handles the card form. Unless it `takes_effect`, nothing is changed and the page asks for a confirmation.
    async fn apply(&self, change: &Change, takes_effect: bool) -> PageResult {
        let (desk_request, name) = (self.desk_request, &self.row.name);
        let is_withdrawal = change.what.starts_with("withdraw");
        if !is_withdrawal {
            Drafts::set(desk_request, name, Some(change).filter(|_| change.what != "discard"));
        }
        if ["edit", "discard"].contains(&&*change.what) {
            return self.render().await;
        }
        if takes_effect && !self.has_key() {
            return Err(PageContent::error(
                StatusCode::FORBIDDEN,
                "Nothing was changed",
                NEEDS_KEY,
            ));
        }
        let current = self.start_change(change.text.clone());
        let is_stale = change.base.is_some() && change.base != current.base;
        if is_withdrawal {
            return self.withdraw(&current, takes_effect && !is_stale).await;
        }
        if let Some(notice) = locked_notice(desk_request, name).await? {
            return Err(self.back_to_editor(StatusCode::FORBIDDEN, change, &notice));
        }
        if is_stale {
            let notice = html! {
                p.problem {
                    "The card has changed since you opened it. Your text would undo that change, so add it to your text \
                    first. The next preview lists what your text changes in the newer card."
                }
                section {
                    h2 { "The newer card" }
                    @match DatasetCard::from_canonical(&self.published).map(|card| card.to_toml()) {
                        Ok(Ok(text)) => div.message { pre.text { (text) } },
                        _ => p { "The dataset has no card any more." },
                    }
                }
            };
            return Err(self.back_to_editor(StatusCode::CONFLICT, &current, &notice));
        }
        self.publish(&current, takes_effect).await
    }

    async fn withdraw(&self, change: &Change, takes_effect: bool) -> PageResult {
        let (desk_request, name) = (self.desk_request, &self.row.name);
        if self.published.is_empty() {
            let text = "This dataset has no card.";
            return Err(PageContent::error(StatusCode::CONFLICT, "Nothing was changed", text));
        }
        if takes_effect {
            let (now, _) = read_clock(&self.storage).await.map_err(failure_page)?;
            let outcome = withdraw_card(&self.storage, name, &now).await.map_err(failure_page)?;
            return Ok(confirmation_page(&outcome, &[], false));
        }
        let main = html! {
            ul {
                li { "The dataset then has no terms of use, and no query can use it." }
                li { "Researchers still see its name and declared record count. They may have read the card already." }
                li { "Hidden columns stay hidden, and the editor keeps the card, so that you can publish it again." }
            }
            @if desk_request.steward.is_some() {
                (passkey_confirmation_form(desk_request, name, (None, self.published.clone()), "Withdraw with your passkey").await?)
            } @else {
                (change.render_button(desk_request, &self.address, "withdraw-now", "Yes, withdraw the card"))
            }
            p { a href=(self.address) { "Keep the card" } }
        };
        Ok(PageContent::new(format!("Withdraw the card of {name}"), main))
    }

    async fn publish(&self, change: &Change, takes_effect: bool) -> PageResult {
        let Self { desk_request, storage, row, address, published, newest } = self;
        let (dir, name) = (&desk_request.desk.dir, &row.name);
        let (now, _) = read_clock(storage).await.map_err(failure_page)?;
        let facts = card_facts(dir, storage, row, &now).await.map_err(failure_page)?;
        let admit = async || {
            let draft = draft_card(&change.text, facts, row)?;
            misfits::admit(dir, storage, row, draft, Acceptance::default()).await
        };
        let Draft { card, mut warnings, conformance } = admit().await.map_err(|error| {
            self.back_to_editor(
                StatusCode::UNPROCESSABLE_ENTITY,
                change,
                &self.describe_errors(&error),
            )
        })?;
        let unhidden = unhidden_columns(newest, &card);
        if takes_effect {
            let outcome = publish_card(storage, &card, &now).await.map_err(failure_page)?;
            Drafts::set(desk_request, name, None);
            let is_retired = storage.retired().await.map_err(failure_page)?.contains_key(name);
            return Ok(confirmation_page(&outcome, &unhidden, is_retired));
        }
        let study_warning =
            study_exposure_warning(storage, published, &card).await.map_err(failure_page)?;
        let findings = conformance.map(|fit| fit.findings(&card.codebook())).unwrap_or_default();
        warnings.extend(findings.into_iter().map(|finding| finding.text).chain(study_warning));
        warnings.extend(own_rules::dropped_warning(newest, &card));
        // The preview has no editor, so what is published is always the text that was previewed.
        let main = html! {
            section {
                h2 { "Preview of the card" }
                @for warning in &warnings { p.problem { (warning) } }
                (unhidden_warning(&unhidden))
                (render_changes(newest, &card))
                (render_card(&card))
                @if desk_request.steward.is_some() {
                    @let texts = (Some(change.text.clone()), published.clone());
                    (passkey_confirmation_form(desk_request, name, texts, "Publish with your passkey").await?)
                } @else if self.has_key() {
                    (change.render_button(desk_request, address, "publish", "Publish"))
                } @else {
                    p.problem { (NEEDS_KEY) }
                }
                (change.render_button(desk_request, address, "edit", "Edit further"))
            }
        };
        Ok(PageContent::new(format!("Card of {name}, not yet published"), main))
    }

    /// Returns the page on which nothing was published, with the reason above the steward's text.
    fn back_to_editor(&self, status: StatusCode, change: &Change, reason: &Markup) -> PageContent {
        let main = html! {
            (reason)
            section { h2 { "Edit the card" } (change.render_editor(self.desk_request, &self.address)) }
        };
        PageContent::with_status(
            status,
            format!("Card of {}: nothing was published", self.row.name),
            main,
        )
    }

    fn describe_errors(&self, error: &anyhow::Error) -> Markup {
        let mistakes: Vec<String> = match error.downcast_ref::<CardError>() {
            Some(card) => card.mistakes.iter().map(ToString::to_string).collect(),
            None => match card_template(&self.row) {
                Ok(_) => vec![format!("{error:#}")],
                Err(unreadable) => return describe_unreadable(&unreadable),
            },
        };
        html! {
            section {
                h2 { "Errors in the card" }
                ul { @for mistake in &mistakes { li { (mistake) } } }
            }
        }
    }
}

fn describe_unreadable(problem: &anyhow::Error) -> Markup {
    html! {
        p.problem {
            "The table cannot be read now, so no card can be checked against it. Ask the node's operator to restore it. "
            (message(&format!("{problem}: {}", problem.root_cause())))
        }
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

fn card_url(name: &str) -> String {
    format!("/cards/{name}")
}
