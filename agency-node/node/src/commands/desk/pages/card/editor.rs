//! The editor of a dataset's card, and the texts that stewards have typed into it and not yet published.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use maud::{Markup, html};
use serde::Deserialize;
use tributary_render::forms::{self, Field};

use crate::commands::desk::gate::{DeskRequest, form_identifier};

/// Height of the editor, in lines.
const EDITOR_LINES: u32 = 24;

/// The submitted form.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct Change {
    /// The action: `look` (preview), `edit`, `discard`, `publish`, `withdraw` (which asks first) or `withdraw-now`.
    pub(super) what: String,
    /// The card's TOML text.
    #[serde(default)]
    pub(super) text: String,
    /// Identifies the card that was published when the steward began, so that a newer one is not overwritten unseen.
    pub(super) base: Option<String>,
    /// Identifies one rendering of the form.
    #[serde(default)]
    pub(super) shown: String,
}

/// The unpublished texts, by steward and dataset. They last until the desk is restarted.
#[derive(Default)]
pub struct Drafts(Mutex<BTreeMap<(String, String), Change>>);

impl Change {
    /// Renders the editor with this text. `address` is that of the card's page.
    pub(super) fn render_editor(&self, desk_request: &DeskRequest, address: &str) -> Markup {
        let hint = "The whole card is published, including column names: remove anything that is confidential. Bounds and \
            values must be public knowledge, never taken from the records.";
        let field = Field { name: "text", label: "The card, in TOML", hint, value: &self.text };
        let fields = html! { (self.hidden_fields("look")) (field.text_area(EDITOR_LINES)) };
        forms::post(address, &desk_request.token, &fields, "Preview")
    }

    /// Renders a button that submits this text with the action `what`.
    pub(super) fn render_button(
        &self,
        desk_request: &DeskRequest,
        address: &str,
        what: &str,
        label: &str,
    ) -> Markup {
        let fields =
            html! { (self.hidden_fields(what)) input type="hidden" name="text" value=(self.text); };
        forms::post(address, &desk_request.token, &fields, label)
    }

    /// Renders the text for a steward whose session has ended.
    pub fn render_unsaved(&self) -> Markup {
        let hint = "Nothing was published. Copy this text, and paste it into the editor after you have signed in.";
        let field =
            Field { name: "text", label: "The card that you typed", hint, value: &self.text };
        html! { @if !self.text.is_empty() { (field.text_area(EDITOR_LINES)) } }
    }

    fn hidden_fields(&self, what: &str) -> Markup {
        html! {
            input type="hidden" name="what" value=(what);
            @if let Some(base) = &self.base { input type="hidden" name="base" value=(base); }
            (form_identifier())
        }
    }
}

impl Drafts {
    /// Returns what the user of `desk_request` has typed for a dataset.
    pub(super) fn find(desk_request: &DeskRequest, dataset: &str) -> Option<Change> {
        Self::lock(desk_request).get(&Self::key(desk_request, dataset)).cloned()
    }

    /// Keeps a text, or forgets the last one.
    pub(super) fn set(desk_request: &DeskRequest, dataset: &str, change: Option<&Change>) {
        let (mut drafts, key) = (Self::lock(desk_request), Self::key(desk_request, dataset));
        match change {
            Some(change) => drafts.insert(key, change.clone()),
            None => drafts.remove(&key),
        };
    }

    fn key(desk_request: &DeskRequest, dataset: &str) -> (String, String) {
        let steward = desk_request.steward.as_ref().map(|steward| steward.name.clone());
        (steward.unwrap_or_default(), dataset.to_owned())
    }

    fn lock(desk_request: &DeskRequest) -> MutexGuard<'_, BTreeMap<(String, String), Change>> {
        desk_request.desk.card_drafts.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
