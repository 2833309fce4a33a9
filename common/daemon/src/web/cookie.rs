//! Cookies that hold secrets. Scripts cannot read them, and if the site uses TLS, other hosts cannot set them.

use axum::response::{IntoResponse, Response};
use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderValue};

/// A cookie's name and attributes.
pub struct Cookie {
    name: String,
    attributes: String,
}

impl Cookie {
    /// Defines a cookie. `same_site` is `Strict` or `Lax`. `is_secure` means that browsers connect only over TLS, which
    /// may end at a proxy.
    pub fn new(name: &str, same_site: &str, is_secure: bool) -> Self {
        // With the `__Host-` prefix, browsers accept the cookie only from this exact host.
        let (prefix, secure) = if is_secure { ("__Host-", "; Secure") } else { ("", "") };
        let attributes = format!("Path=/; HttpOnly; SameSite={same_site}{secure}");
        Self { name: format!("{prefix}{name}"), attributes }
    }

    /// Returns the cookie's value from request headers.
    pub fn read<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let lines = headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok());
        let cookies = lines.flat_map(|line| line.split(';'));
        cookies
            .filter_map(|cookie| cookie.trim().strip_prefix(&self.name))
            .find_map(|rest| rest.strip_prefix('='))
    }

    /// Adds a header to the response that sets the cookie for `seconds`.
    pub fn set(&self, value: &str, seconds: i64, response: impl IntoResponse) -> Response {
        let mut response = response.into_response();
        let text = format!("{}={value}; Max-Age={seconds}; {}", self.name, self.attributes);
        // The server generates the values, so they are valid in a header.
        if let Ok(header) = HeaderValue::from_str(&text) {
            response.headers_mut().append(SET_COOKIE, header);
        }
        response
    }

    /// Adds a header to the response that deletes the cookie.
    pub fn clear(&self, response: impl IntoResponse) -> Response {
        self.set("", 0, response)
    }
}
