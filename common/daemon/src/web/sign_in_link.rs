//! The form with which a one-time link signs a browser in.
//!
//! After a double click, the browser sends the form twice and discards the first response, which has the session's cookie.
//! Each rendering of the form therefore has a random identifier, with which only that page can use the link again.

use std::convert::Infallible;
use std::time::Duration;

use axum::Form;
use axum::extract::{FromRequest, Request};
use maud::{Markup, html};
use serde::Deserialize;

use crate::sign_in::Secret;

/// How long the page that has used a link may use it again.
pub const DOUBLE_CLICK: Duration = Duration::from_secs(10);

/// The posted form of a sign-in link.
#[derive(Debug, Default, Deserialize)]
pub struct LinkForm {
    /// The identifier of the page. It is empty if a program has posted no form, and the link then works exactly once.
    pub page: String,
}

impl LinkForm {
    /// Renders the form with a new identifier.
    pub fn render(button: &str) -> Markup {
        html! {
            form method="post" {
                @if let Ok(page) = Secret::generate() { input type="hidden" name="page" value=(page.reveal()); }
                button type="submit" { (button) }
            }
        }
    }
}

impl<S: Send + Sync> FromRequest<S> for LinkForm {
    type Rejection = Infallible;

    async fn from_request(request: Request, state: &S) -> Result<Self, Infallible> {
        Ok(Form::from_request(request, state).await.map(|Form(form)| form).unwrap_or_default())
    }
}
