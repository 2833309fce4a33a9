//! Who is signed in at the portal. Sessions are in the store, by the hashes of their cookies, so they outlast a restart and
//! hold at every process.
//!
//! Must not know: how somebody proved who they are, and who is refused.

use std::time::{Duration, SystemTime};

use anyhow::ensure;
use axum::http::HeaderMap;
use axum::response::Response;
use tokio_stream::{Stream, StreamExt as _};
use tributary_control_plane::identity::sign_in::Secret;
use tributary_control_plane::unix_now;
use tributary_daemon::web::{Cookie, Session};
use tributary_store::access::sessions::StoredSession;
use tributary_store::{Store, StoreError};
use tributary_transport::{Member, RevocationList};

use super::page_content::Problem;

/// How long a session lasts at most, seconds.
const LIFETIME: i64 = 8 * 3600;

/// What the store's hash of a cookie is for.
const STORED: &str = "session";

/// Who is signed in, and since when.
#[derive(Debug, Clone)]
pub struct Guest {
    /// The person.
    pub member: Member,
    /// When the session began.
    pub since: SystemTime,
    /// Whether it began at the organisation's provider, and not by a link.
    pub is_vouched: bool,
}

impl Guest {
    /// A file on its way to them. It breaks off once they are refused, as all their connections do.
    pub fn while_let_in<T>(
        self,
        refused: RevocationList,
        pieces: impl Stream<Item = anyhow::Result<T>>,
    ) -> impl Stream<Item = anyhow::Result<T>> {
        pieces.map(move |piece| {
            ensure!(
                !refused.ends_session(&self.member, self.since),
                "its reader was refused meanwhile"
            );
            piece
        })
    }
}

/// How somebody has come in.
#[derive(Debug, Clone, Copy)]
pub enum Entrance {
    /// By a link.
    Link,
    /// By the provider, whose word holds for so many seconds.
    Provider(i64),
}

/// The sessions.
pub struct Sessions {
    store: Store,
    cookie: Cookie,
}

impl Sessions {
    /// `is_secure`: browsers reach the pages by TLS alone, if only up to a proxy.
    pub fn new(store: Store, is_secure: bool) -> Self {
        Self { store, cookie: Cookie::new("tributary-portal", "Strict", is_secure) }
    }

    /// Whose request this is, by its headers.
    pub async fn find(&self, headers: &HeaderMap) -> Result<Option<Session<Guest>>, StoreError> {
        let Some(secret) = self.cookie.read(headers).map(Secret::of) else { return Ok(None) };
        let stored = self.store.session(&secret.hash(STORED), unix_now()).await?;
        Ok(stored.and_then(|StoredSession { member, since, is_vouched, .. }| {
            let since = SystemTime::UNIX_EPOCH + Duration::from_secs(since.try_into().ok()?);
            let who = Guest { member: member.parse().ok()?, since, is_vouched };
            Some(Session { who, form_token: hex::encode(secret.hash("form")) })
        }))
    }

    /// Signs somebody in with this answer, in the place of whoever sends these headers.
    pub async fn enter(
        &self,
        headers: &HeaderMap,
        member: &Member,
        by: Entrance,
        answer: Response,
    ) -> Result<Response, Problem> {
        self.close(headers).await?;
        let (member, since) = (member.to_string(), unix_now());
        let seconds = match by {
            Entrance::Provider(seconds) => seconds,
            // Their link comes from a certificate, and must not outlast what the provider said for that.
            Entrance::Link if self.store.has_account(&member).await? => {
                self.store.certified_until(&member).await?.map_or(0, |until| until - since)
            }
            Entrance::Link => LIFETIME,
        };
        let (seconds, is_vouched) =
            (seconds.clamp(0, LIFETIME), matches!(by, Entrance::Provider(_)));
        let secret = Secret::draw().map_err(|problem| Problem::broken(&problem))?;
        let session = StoredSession { member, since, ends_at: since + seconds, is_vouched };
        self.store.put_session(&secret.hash(STORED), &session).await?;
        Ok(self.cookie.set(secret.reveal(), seconds, answer))
    }

    /// Signs out the session that these headers identify, with this response.
    pub async fn leave(&self, headers: &HeaderMap, answer: Response) -> Result<Response, Problem> {
        self.close(headers).await?;
        Ok(self.cookie.forget(answer))
    }

    async fn close(&self, headers: &HeaderMap) -> Result<(), StoreError> {
        match self.cookie.read(headers).map(Secret::of) {
            Some(secret) => self.store.end_session(&secret.hash(STORED)).await,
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
    async fn a_download_ends_with_the_role_of_its_reader() {
        let member: Member = "researcher/ada".parse().unwrap();
        let who = Guest { member: member.clone(), since: SystemTime::now(), is_vouched: false };
        let refused = Revocations::new(RevocationSet::default());
        let pieces = tokio_stream::iter([1, 2].map(Ok));
        let mut pieces = pin!(who.while_let_in(refused.list(), pieces));
        assert!(pieces.next().await.unwrap().is_ok());
        let gone = RevocationSet { members: [member].into(), ..RevocationSet::default() };
        assert!(refused.replace(gone));
        assert!(pieces.next().await.unwrap().is_err());
    }
}
