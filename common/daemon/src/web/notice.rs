//! A notice of use, to which a user must agree in each session before seeing any page (NIST SP 800-53, AC-8).
//!
//! The agreement is a cookie with a hash of the notice and of the session's secret form token. It needs no stored
//! state, and does not carry over to another session or another text.

use aws_lc_rs::digest;
use axum::extract::Request;
use axum::response::{Redirect, Response};
use http::{HeaderMap, Method, StatusCode};
use serde::Deserialize;
use tributary_render::{STYLE_PATH, forms};

use super::cookie::Cookie;
use super::page_content::PageContent;
use super::sessions::{LIFETIME, SIGN_OUT_FORM_PATH, Session};
use crate::sign_in::safe_return_path;

/// The route to which the notice's form is posted.
pub const NOTICE_PATH: &str = "/notice";

/// Maximum length of a notice, in characters.
const MAX_CHARS: usize = 4000;

/// A site's notice of use.
pub struct Notice {
    text: String,
    cookie: Cookie,
}

/// The form with which a user agrees.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct NoticeForm {
    /// The path of the page that the user asked for.
    pub next: String,
}

impl Notice {
    /// Creates the notice. `session_cookie` and `is_secure` are as in [`Sessions::new`](super::Sessions::new).
    pub fn new(text: &str, session_cookie: &str, is_secure: bool) -> Self {
        let cookie = Cookie::new(&format!("{session_cookie}-notice"), "Strict", is_secure);
        Self { text: text.trim().to_owned(), cookie }
    }

    /// Lets a request pass if the session's user has agreed, agrees with it, or signs out.
    ///
    /// # Errors
    /// The page with the notice.
    pub fn check<T>(&self, request: &Request, session: &Session<T>) -> Result<(), PageContent> {
        let path = request.uri().path();
        if [STYLE_PATH, NOTICE_PATH, SIGN_OUT_FORM_PATH].contains(&path)
            || self.is_agreed(request.headers(), session)
        {
            return Ok(());
        }
        let next = if request.method() == Method::GET { path } else { "/" };
        let main = forms::notice(NOTICE_PATH, &session.form_token, &self.text, next);
        Err(PageContent::with_status(StatusCode::FORBIDDEN, "Notice of use", main))
    }

    /// Records the agreement, and redirects to `next` if that is a local path.
    pub fn agree<T>(&self, session: &Session<T>, next: &str) -> Response {
        let seconds = LIFETIME.as_secs().cast_signed();
        self.cookie.set(&self.receipt(session), seconds, Redirect::to(safe_return_path(next)))
    }

    fn is_agreed<T>(&self, headers: &HeaderMap, session: &Session<T>) -> bool {
        self.cookie.read(headers) == Some(self.receipt(session).as_str())
    }

    fn receipt<T>(&self, session: &Session<T>) -> String {
        let input = format!("{} {}", session.form_token, self.text);
        hex::encode(digest::digest(&digest::SHA256, input.as_bytes()))
    }
}

/// Validates the setting of a notice, which may be left out.
///
/// # Errors
/// If the text is blank or too long.
pub fn check_notice(text: Option<&str>) -> Result<(), String> {
    if text.is_some_and(|text| text.trim().is_empty() || text.chars().count() > MAX_CHARS) {
        return Err(format!("must have 1 to {MAX_CHARS} characters; leave it out for no notice"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use http::header::{COOKIE, SET_COOKIE};

    use super::*;

    #[test]
    fn an_agreement_holds_for_one_session_and_one_text() {
        let session = |token: &str| Session { user: (), form_token: token.to_owned() };
        let notice = |text| Notice::new(text, "site", false);
        let response = notice("Authorised use only.").agree(&session("a"), "/jobs");
        let cookie = response.headers()[SET_COOKIE].to_str().unwrap().split(';').next().unwrap();
        let headers = HeaderMap::from_iter([(COOKIE, cookie.parse().unwrap())]);
        assert!(notice("Authorised use only.").is_agreed(&headers, &session("a")));
        assert!(!notice("Authorised use only.").is_agreed(&headers, &session("b")));
        assert!(!notice("Use is monitored.").is_agreed(&headers, &session("a")));
    }
}
