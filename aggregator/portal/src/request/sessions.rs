//! Portal sessions. They are stored under the hashes of their cookies, so they survive a restart and work at every
//! process of an aggregator cluster.
//!
//! The stored end of a session moves with its user's activity. The latest possible end is part of the cookie,
//! `SECRET.END`, and so of the hash that identifies the session. A session from a release before 0.5.0 has no such part,
//! and ends when it was stored to end.
//!
//! This module must stay independent of how users authenticate and of which users are revoked.

use std::time::{Duration, SystemTime};

use anyhow::ensure;
use axum::http::HeaderMap;
use axum::response::Response;
use tokio_stream::{Stream, StreamExt as _};
use tributary_control_plane::identity::sign_in::Secret;
use tributary_control_plane::unix_now;
use tributary_daemon::web::{Cookie, IdleTimeout, Session};
use tributary_store::access::sessions::StoredSession;
use tributary_store::{Store, StoreError};
use tributary_transport::{Member, RevocationList};

use super::page_content::ErrorPage;

/// Maximum lifetime of a session, in seconds.
const MAX_SESSION_SECONDS: i64 = 8 * 3600;

/// A session's stored end is moved only by at least this many seconds, so that most requests write nothing.
const MIN_MOVE_SECONDS: u64 = 10;

/// The name of the session cookie.
pub const COOKIE: &str = "tributary-portal";

/// The domain separator of a cookie's stored hash.
const SESSION_HASH_DOMAIN: &str = "session";

/// The user of a session.
#[derive(Debug, Clone)]
pub struct SessionUser {
    /// The person.
    pub member: Member,
    /// When the session began.
    pub since: SystemTime,
    /// Whether the user signed in through the identity provider rather than with a sign-in link.
    pub is_single_sign_on: bool,
}

impl SessionUser {
    /// Wraps a download so that it fails once the user is revoked, as that user's other connections do.
    pub fn until_revoked<T>(
        self,
        revocations: RevocationList,
        chunks: impl Stream<Item = anyhow::Result<T>>,
    ) -> impl Stream<Item = anyhow::Result<T>> {
        chunks.map(move |chunk| {
            ensure!(
                !revocations.ends_session(&self.member, self.since),
                "the user was revoked during the download"
            );
            chunk
        })
    }
}

/// The method by which a user signed in.
#[derive(Debug, Clone, Copy)]
pub enum SignInMethod {
    /// With a one-time sign-in link.
    Link,
    /// Through the identity provider, with the session's lifetime in seconds, which is then capped at
    /// `MAX_SESSION_SECONDS`.
    Provider(i64),
}

/// The session store and its cookie.
pub struct Sessions {
    store: Store,
    cookie: Cookie,
    /// How long a session lasts without activity.
    pub idle_timeout: IdleTimeout,
}

impl Sessions {
    /// Creates the session store. `is_secure` states that browsers use TLS, even if a proxy terminates it.
    pub fn new(store: Store, is_secure: bool, idle_timeout: IdleTimeout) -> Self {
        Self { store, cookie: Cookie::new(COOKIE, "Strict", is_secure), idle_timeout }
    }

    /// Whether a request has a session cookie, whether or not that session has ended.
    pub fn has_cookie(&self, headers: &HeaderMap) -> bool {
        self.cookie.read(headers).is_some()
    }

    /// Returns the session that a request's cookie identifies. With `is_activity`, the request postpones the session's
    /// idle timeout.
    pub async fn find(
        &self,
        headers: &HeaderMap,
        is_activity: bool,
    ) -> Result<Option<Session<SessionUser>>, StoreError> {
        let Some(secret) = self.cookie.read(headers).map(Secret::new) else { return Ok(None) };
        let stored = self.store.session(&secret.hash(SESSION_HASH_DOMAIN), unix_now()).await?;
        if let Some(stored) = stored.as_ref().filter(|_| is_activity) {
            self.record_activity(&secret, stored).await;
        }
        Ok(stored.and_then(|StoredSession { member, since, is_single_sign_on, .. }| {
            let since = SystemTime::UNIX_EPOCH + Duration::from_secs(since.try_into().ok()?);
            let user = SessionUser { member: member.parse().ok()?, since, is_single_sign_on };
            Some(Session::new(user, &secret))
        }))
    }

    /// Starts a session and sets its cookie on `response`, replacing the request's current session.
    pub async fn sign_in(
        &self,
        headers: &HeaderMap,
        member: &Member,
        method: SignInMethod,
        response: Response,
    ) -> Result<Response, ErrorPage> {
        self.close(headers).await?;
        let (member, since) = (member.to_string(), unix_now());
        let seconds = match method {
            SignInMethod::Provider(seconds) => seconds,
            // A single sign-on user authenticates with a short-lived certificate to create a link, and the session must
            // not outlast that certificate.
            SignInMethod::Link if self.store.has_account(&member).await? => {
                self.store.certified_until(&member).await?.map_or(0, |until| until - since)
            }
            SignInMethod::Link => MAX_SESSION_SECONDS,
        };
        let (seconds, is_single_sign_on) =
            (seconds.clamp(0, MAX_SESSION_SECONDS), matches!(method, SignInMethod::Provider(_)));
        let secret = Secret::generate().map_err(|problem| ErrorPage::internal(&problem))?;
        let secret = Secret::new(format!("{}.{}", secret.reveal(), since + seconds));
        let ends_at = self.idle_end(since).min(since + seconds);
        let session = StoredSession { member, since, ends_at, is_single_sign_on };
        self.store.put_session(&secret.hash(SESSION_HASH_DOMAIN), &session).await?;
        Ok(self.cookie.set(secret.reveal(), seconds, response))
    }

    /// Ends the request's session and clears its cookie on `response`.
    pub async fn sign_out(
        &self,
        headers: &HeaderMap,
        response: Response,
    ) -> Result<Response, ErrorPage> {
        self.close(headers).await?;
        Ok(self.cookie.clear(response))
    }

    /// Returns when a session ends if it has no activity after `now`.
    fn idle_end(&self, now: i64) -> i64 {
        now + self.idle_timeout.0.as_secs().cast_signed()
    }

    /// Postpones the idle timeout of a live session. If the store cannot be written, the session merely ends sooner.
    async fn record_activity(&self, secret: &Secret, stored: &StoredSession) {
        let latest_end = secret.reveal().split_once('.').and_then(|(_, end)| end.parse().ok());
        let end = latest_end.map(|latest_end: i64| latest_end.min(self.idle_end(unix_now())));
        if let Some(end) = end.filter(|end| end.abs_diff(stored.ends_at) >= MIN_MOVE_SECONDS)
            && let Err(error) =
                self.store.move_session_end(&secret.hash(SESSION_HASH_DOMAIN), end).await
        {
            tracing::warn!(%error, "cannot extend a portal session");
        }
    }

    async fn close(&self, headers: &HeaderMap) -> Result<(), StoreError> {
        match self.cookie.read(headers).map(Secret::new) {
            Some(secret) => self.store.end_session(&secret.hash(SESSION_HASH_DOMAIN)).await,
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tributary_transport::{RevocationSet, Revocations};

    use super::*;

    #[tokio::test]
    async fn download_fails_once_its_user_is_revoked() {
        let member: Member = "researcher/ada".parse().unwrap();
        let user = SessionUser {
            member: member.clone(),
            since: SystemTime::now(),
            is_single_sign_on: false,
        };
        let revocations = Revocations::new(RevocationSet::default());
        let chunks = tokio_stream::iter([1, 2].map(Ok));
        let mut chunks = pin!(user.until_revoked(revocations.list(), chunks));
        assert!(chunks.next().await.unwrap().is_ok());
        let revoked = RevocationSet { members: [member].into(), ..RevocationSet::default() };
        assert!(revocations.replace(revoked));
        assert!(chunks.next().await.unwrap().is_err());
    }
}
