//! Web sessions, each identified by a secret in a cookie, and a store that keeps them in memory.
//!
//! Authentication and authorisation are the caller's responsibility.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use aws_lc_rs::constant_time;
use axum::Form;
use axum::body::{Body, to_bytes};
use axum::extract::{FromRequest as _, Request};
use axum::response::{IntoResponse as _, Redirect, Response};
use http::{HeaderMap, StatusCode};
use serde::Deserialize;

use super::cookie::Cookie;
use super::idle::IdleTimeout;
use super::page_content::PageContent;
use crate::sign_in::Secret;

/// The route of one-time sign-in links.
pub const SIGN_IN_LINK_PATH: &str = "/enter/{secret}";
/// The route of the sign-out form.
pub const SIGN_OUT_FORM_PATH: &str = "/leave";

/// Maximum number of sessions. A new session beyond it evicts the oldest.
const MAX_SESSIONS: usize = 1000;
/// How long a session lasts from sign-in, regardless of activity.
pub(super) const LIFETIME: Duration = Duration::from_secs(8 * 3600);

/// The sessions of one website.
pub struct Sessions<T> {
    cookie: Cookie,
    idle_timeout: IdleTimeout,
    /// Keyed by the hash of the secret, so that lookup timing reveals nothing about stored secrets.
    by_secret_hash: Mutex<BTreeMap<[u8; 32], StoredSession<T>>>,
}

struct StoredSession<T> {
    session: Session<T>,
    expires_at: Instant,
    /// The time of the latest request.
    seen_at: Instant,
}

/// The session of a signed-in user.
#[derive(Clone)]
pub struct Session<T> {
    /// The signed-in user.
    pub user: T,
    /// The CSRF token that forms carry in the hidden field `token`.
    pub form_token: String,
}

/// Redirects to the home page, as after signing in or out.
pub fn redirect_home() -> Response {
    Redirect::to("/").into_response()
}

/// Handles a GET request for the sign-out form's URL by redirecting to the home page, without signing the user out.
pub async fn ignore_sign_out_get() -> Response {
    redirect_home()
}

/// The CSRF field that every form contains.
#[derive(Deserialize)]
struct CsrfForm {
    token: String,
}

impl<T: Clone + Send> Sessions<T> {
    /// Creates an empty session store. `is_secure` means that browsers connect only over TLS, which a proxy may
    /// terminate. Websites on one host need different cookie names, because cookies are not scoped by port.
    pub fn new(cookie_name: &str, is_secure: bool, idle_timeout: IdleTimeout) -> Self {
        Self {
            idle_timeout,
            cookie: Cookie::new(cookie_name, "Strict", is_secure),
            by_secret_hash: Mutex::default(),
        }
    }

    /// How long a session lasts without a request.
    pub fn idle_timeout(&self) -> IdleTimeout {
        self.idle_timeout
    }

    /// Whether a request has a session cookie, whether or not that session has ended.
    pub fn has_cookie(&self, headers: &HeaderMap) -> bool {
        self.cookie.read(headers).is_some()
    }

    /// Returns the session that a request's cookie identifies. With `is_activity`, the request postpones the session's
    /// idle timeout.
    pub fn find(&self, headers: &HeaderMap, is_activity: bool) -> Option<Session<T>> {
        self.find_at(headers, is_activity, Instant::now())
    }

    /// Starts a session in place of the request's current one, and sets its cookie on `page`.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn sign_in(
        &self,
        headers: &HeaderMap,
        user: T,
        page: Response,
    ) -> Result<Response, String> {
        self.end_session(headers);
        self.start_session_at(user, Instant::now(), page)
    }

    /// Ends the sessions of all users for whom `should_end` returns true.
    pub fn end_all(&self, should_end: impl Fn(&T) -> bool) {
        self.lock().retain(|_, stored| !should_end(&stored.session.user));
    }

    /// Ends the request's session and redirects to the home page.
    pub fn sign_out(&self, headers: &HeaderMap) -> Response {
        self.end_session(headers);
        self.cookie.clear(redirect_home())
    }

    fn end_session(&self, headers: &HeaderMap) {
        if let Some(secret) = self.cookie.read(headers) {
            self.lock().remove(&hash(secret));
        }
    }

    fn start_session_at(&self, user: T, now: Instant, page: Response) -> Result<Response, String> {
        let secret = Secret::generate()?;
        let session = Session::new(user, &secret);
        let stored = StoredSession { session, expires_at: now + LIFETIME, seen_at: now };
        let mut sessions = self.lock();
        sessions.retain(|_, stored| self.is_live(stored, now));
        if sessions.len() >= MAX_SESSIONS {
            let oldest =
                sessions.iter().min_by_key(|(_, stored)| stored.expires_at).map(|(key, _)| *key);
            oldest.and_then(|key| sessions.remove(&key));
        }
        sessions.insert(hash(secret.reveal()), stored);
        Ok(self.cookie.set(secret.reveal(), LIFETIME.as_secs().cast_signed(), page))
    }

    fn find_at(&self, headers: &HeaderMap, is_activity: bool, now: Instant) -> Option<Session<T>> {
        let key = hash(self.cookie.read(headers)?);
        let mut sessions = self.lock();
        let stored = sessions.get_mut(&key).filter(|stored| self.is_live(stored, now))?;
        if is_activity {
            stored.seen_at = stored.seen_at.max(now);
        }
        Some(stored.session.clone())
    }

    fn is_live(&self, stored: &StoredSession<T>, now: Instant) -> bool {
        now < stored.expires_at.min(stored.seen_at + self.idle_timeout.0)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<[u8; 32], StoredSession<T>>> {
        // A panic in another thread does not invalidate the sessions.
        self.by_secret_hash.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Session<T> {
    /// Creates the session whose cookie holds `secret`.
    pub fn new(user: T, secret: &Secret) -> Self {
        Self { user, form_token: hex::encode(secret.hash("form")) }
    }

    /// Whether a form carries this session's CSRF token.
    pub fn has_form_token(&self, token: &str) -> bool {
        constant_time::verify_slices_are_equal(self.form_token.as_bytes(), token.as_bytes()).is_ok()
    }

    /// Returns the request unchanged if its form carries this session's CSRF token. A `max_bytes` above the server's
    /// limit needs a `DefaultBodyLimit` of that size as the router's outermost layer.
    ///
    /// # Errors
    /// A page with `403` if the token or content type is wrong, and with `413` if the body is too large.
    pub async fn check(&self, max_bytes: usize, form: Request) -> Result<Request, PageContent> {
        let text = "The form was not sent from a page of this session, or is too long. Open its page again.";
        let invalid = |status| PageContent::error(status, "Nothing was changed", text);
        let (parts, body) = form.into_parts();
        let body =
            to_bytes(body, max_bytes).await.map_err(|_| invalid(StatusCode::PAYLOAD_TOO_LARGE))?;
        let form = || Request::from_parts(parts.clone(), Body::from(body.clone()));
        match Form::<CsrfForm>::from_request(form(), &()).await {
            Ok(Form(csrf_form)) if self.has_form_token(&csrf_form.token) => Ok(form()),
            _ => Err(invalid(StatusCode::FORBIDDEN)),
        }
    }
}

fn hash(secret: &str) -> [u8; 32] {
    Secret::new(secret).hash("session")
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use http::header::{COOKIE, SET_COOKIE};

    use super::*;
    use crate::web::MAX_BODY_BYTES;

    fn set_cookie_header(response: &Response) -> &str {
        response.headers()[SET_COOKIE].to_str().unwrap()
    }

    /// Returns the headers that a browser sends after receiving this response.
    fn with_cookie(response: &Response) -> HeaderMap {
        let cookie = set_cookie_header(response).split(';').next().unwrap();
        let line = format!("other=1; {cookie}; last=2");
        HeaderMap::from_iter([(COOKIE, HeaderValue::from_str(&line).unwrap())])
    }

    #[test]
    fn session_ends_on_expiry_or_sign_out() {
        let sessions = Sessions::new("desk", false, IdleTimeout(LIFETIME));
        let now = Instant::now();
        let (ada, bob) = (
            sessions.start_session_at("ada", now, redirect_home()).unwrap(),
            sessions.start_session_at("bob", now, redirect_home()).unwrap(),
        );
        let text = set_cookie_header(&ada);
        assert!(text.starts_with("desk=") && text.contains("HttpOnly; SameSite=Strict"), "{text}");
        assert!(!text.contains("Secure"), "{text}");
        let (ada, bob) = (with_cookie(&ada), with_cookie(&bob));
        let user =
            |headers: &HeaderMap, at| sessions.find_at(headers, true, at).map(|found| found.user);
        assert_eq!((user(&ada, now), user(&bob, now)), (Some("ada"), Some("bob")));
        assert_eq!(user(&HeaderMap::new(), now), None);
        let sign_out_response = sessions.sign_out(&ada);
        assert!(set_cookie_header(&sign_out_response).starts_with("desk=; Max-Age=0;"));
        assert_eq!((user(&ada, now), user(&bob, now)), (None, Some("bob")));
        assert_eq!(user(&bob, now + LIFETIME), None);
    }

    #[test]
    fn activity_postpones_the_idle_timeout_but_not_the_end_of_the_lifetime() {
        let sessions = Sessions::new("desk", false, IdleTimeout::from_minutes(Some(15)));
        let now = Instant::now();
        let start = || with_cookie(&sessions.start_session_at((), now, redirect_home()).unwrap());
        let (busy, idle, unattended) = (start(), start(), start());
        let is_live = |headers, minutes: u64| {
            sessions.find_at(headers, true, now + Duration::from_secs(60 * minutes)).is_some()
        };
        assert!(is_live(&idle, 14) && !is_live(&idle, 29) && !is_live(&idle, 30));
        assert!(sessions.find_at(&unattended, false, now + Duration::from_secs(14 * 60)).is_some());
        assert!(
            !is_live(&unattended, 16),
            "a request that is not activity must not extend the session"
        );
        assert!((1..48).all(|step| is_live(&busy, 10 * step)) && !is_live(&busy, 480));
    }

    #[test]
    fn session_limit_evicts_the_oldest_session() {
        let sessions = Sessions::new("portal", true, IdleTimeout(LIFETIME));
        let now = Instant::now();
        let first = sessions.start_session_at(0, now, redirect_home()).unwrap();
        assert!(set_cookie_header(&first).starts_with("__Host-portal="));
        assert!(set_cookie_header(&first).ends_with("; Secure"));
        for number in 1..=MAX_SESSIONS {
            sessions
                .start_session_at(
                    number,
                    now + Duration::from_millis(number as u64),
                    redirect_home(),
                )
                .unwrap();
        }
        assert_eq!(sessions.lock().len(), MAX_SESSIONS);
        assert!(sessions.find_at(&with_cookie(&first), true, now).is_none());
    }

    #[tokio::test]
    async fn a_form_needs_the_token_of_its_own_session() {
        let sessions = Sessions::new("portal", true, IdleTimeout(LIFETIME));
        let session = |user: &'static str| {
            let response = sessions.sign_in(&HeaderMap::new(), user, redirect_home()).unwrap();
            sessions.find(&with_cookie(&response), true).unwrap()
        };
        let (ada, eve) = (session("ada"), session("eve"));
        assert!(
            ada.has_form_token(&ada.form_token)
                && !ada.has_form_token(&eve.form_token)
                && !ada.has_form_token("")
        );
        let form = |content_type: &str, body: String| {
            let request = http::Request::post("/").header("content-type", content_type);
            request.body(Body::from(body)).unwrap()
        };
        let content_type = "application/x-www-form-urlencoded";
        let valid_body = format!("words=a+b&token={}", ada.form_token);
        let checked =
            ada.check(MAX_BODY_BYTES, form(content_type, valid_body.clone())).await.unwrap();
        let body = to_bytes(checked.into_body(), MAX_BODY_BYTES).await.unwrap();
        assert_eq!(body, valid_body.as_bytes(), "the request body is passed on unchanged");
        for (content_type, body, expected_status) in [
            (content_type, format!("token={}", eve.form_token), StatusCode::FORBIDDEN),
            (content_type, "words=a".to_owned(), StatusCode::FORBIDDEN),
            ("text/plain", valid_body, StatusCode::FORBIDDEN),
            (content_type, "a".repeat(MAX_BODY_BYTES + 1), StatusCode::PAYLOAD_TOO_LARGE),
        ] {
            assert_eq!(
                ada.check(MAX_BODY_BYTES, form(content_type, body))
                    .await
                    .err()
                    .map(|page| page.status),
                Some(expected_status),
                "{content_type}"
            );
        }
        let long_form = || {
            form(
                content_type,
                format!("words={}&token={}", "a".repeat(MAX_BODY_BYTES), ada.form_token),
            )
        };
        assert_eq!(
            ada.check(MAX_BODY_BYTES, long_form()).await.err().map(|page| page.status),
            Some(StatusCode::PAYLOAD_TOO_LARGE)
        );
        assert!(ada.check(2 * MAX_BODY_BYTES, long_form()).await.is_ok());
    }
}
