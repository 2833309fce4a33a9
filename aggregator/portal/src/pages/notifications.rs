//! The `/notifications` page: events about the user's own studies and jobs, and the user's mail settings.

use axum::Form;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::notifications::{self, Item, MailStatus};
use tributary_render::forms::{self, Field};
use tributary_wire::Text;
use tributary_wire::control::MailChange;

use crate::pages::fields::field_with_error;
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::visitor::Visitor;

/// The path of the page and of its forms' action.
pub const PATH: &str = "/notifications";

/// The fields of the page's three forms. Each form submits only one of these fields.
#[derive(Debug, Default, Deserialize)]
pub struct SettingsForm {
    address: Option<String>,
    /// The confirmation code that was mailed to a new address.
    code: Option<String>,
    wants_mail: Option<bool>,
}

/// Renders the notification list and the mail settings.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn page(visitor: Visitor) -> Result<PageContent, ErrorPage> {
    render(&visitor, &SettingsForm::default(), None).await
}

/// Changes a mail setting, or shows the page again with the validation error beside its field.
///
/// # Errors
/// Fails on a store error.
pub async fn change(
    visitor: Visitor,
    Form(submitted): Form<SettingsForm>,
) -> Result<Response, ErrorPage> {
    let (portal, member) = (&visitor.portal, visitor.require_member()?.0.to_string());
    let change = MailChange {
        address: submitted.address.as_ref().map(Text::clipped),
        code: submitted.code.as_ref().map(Text::clipped),
        wants_mail: submitted.wants_mail,
    };
    match notifications::change(&portal.store, portal.config.mail.is_some(), &member, change).await
    {
        Ok(()) => Ok(Redirect::to(PATH).into_response()),
        Err(OperationError::InvalidField { field, problem, .. }) => {
            let page = render(&visitor, &submitted, Some((field, &problem))).await?;
            Ok(PageContent { status: StatusCode::BAD_REQUEST, ..page }.into_response())
        }
        Err(error) => Err(error.into()),
    }
}

/// Renders the page. `field_error` is the name of the invalid field and its error message.
async fn render(
    visitor: &Visitor,
    submitted: &SettingsForm,
    field_error: Option<(&str, &str)>,
) -> Result<PageContent, ErrorPage> {
    let (portal, (member, csrf_token)) = (&visitor.portal, visitor.require_member()?);
    let inbox =
        notifications::inbox(&portal.store, portal.config.mail.is_some(), &member.to_string())
            .await?;
    let main = html! {
        @if let Some((field, problem)) = field_error { p.problem { "Nothing was changed. Check the " (field) ": " (problem) "." } }
        section {
            h2 { "Your studies and jobs" }
            @if inbox.notifications.is_empty() {
                p { "You have no notifications yet. You get one when an agency decides about your study, or your job ends." }
            } @else {
                ul { @for item in &inbox.notifications { li { (entry(item)) } } }
            }
        }
        section {
            h2 { "Mail" }
            p { (inbox.mail.describe()) }
            @if inbox.mail.is_available { (settings(&inbox.mail, csrf_token, submitted, field_error)) }
        }
    };
    Ok(PageContent::new("Notifications", main))
}

fn entry(item: &Item) -> Markup {
    let job = item.job.as_ref().map(|job| format!("/jobs/{job}"));
    let link_target = job.or_else(|| item.study.as_ref().map(|study| format!("/studies/{study}")));
    html! {
        a href=[link_target] { (item.text) }
        p.note { time datetime=(item.at) { (item.at.replace('T', " ").replace('Z', " UTC")) } }
    }
}

fn settings(
    mail: &MailStatus,
    csrf_token: &str,
    submitted: &SettingsForm,
    field_error: Option<(&str, &str)>,
) -> Markup {
    let form = |field: Field<'_>, button| {
        let problem =
            field_error.filter(|(name, _)| *name == field.name).map(|(_, problem)| problem);
        forms::post(
            PATH,
            csrf_token,
            &field_with_error(field, problem, |field| field.text_input()),
            button,
        )
    };
    let code = Field {
        name: "code",
        label: "Confirmation code",
        hint: "The code is valid for a day.",
        value: "",
    };
    let address = Field {
        name: "address",
        label: "New address",
        hint: "A confirmation code will be sent to this address.",
        value: submitted.address.as_deref().unwrap_or_default(),
    };
    let switch =
        html! { input type="hidden" name="wants_mail" value=((!mail.wants_mail).to_string()); };
    html! {
        @if mail.pending_address.is_some() { (form(code, "Confirm the address")) }
        @if !mail.is_from_sign_in { (form(address, "Send a code")) }
        (forms::post(PATH, csrf_token, &switch, if mail.wants_mail { "Turn mail off" } else { "Turn mail on" }))
    }
}
