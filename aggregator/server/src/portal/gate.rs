//! The gate in front of all pages: who asks, whether the page is for them, whether a form is theirs. It puts the frame
//! around what the page says.

use std::sync::Arc;

use anyhow::ensure;
use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{REFRESH, SET_COOKIE};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use maud::{Markup, html};
use tokio_stream::{Stream, StreamExt as _};
use tributary_daemon::web::{self, Session};
use tributary_pages::{Page, Reload};
use tributary_transport::access::Caller;
use tributary_transport::{Member, PeerIdentity, RevocationList};

use super::access::{PAGES, Rule};
use super::page_content::{PageContent, Problem};
use super::sessions::Guest;
use super::{ENTER, LEAVE, Portal, organisation};
use crate::operations::LOCAL;
use crate::sign_in::codes;

/// What the site is called.
const SITE: &str = "Tributary";

/// Whoever looks at a page; nobody known without a session.
#[derive(Clone)]
pub struct Visitor(pub Option<Session<Guest>>);

impl Visitor {
    /// The person.
    pub fn member(&self) -> Option<&Member> {
        self.0.as_ref().map(|session| &session.who.member)
    }

    /// The person, and what their forms carry. Pages for people with a role have both.
    ///
    /// # Errors
    /// If nobody is signed in.
    pub fn person(&self) -> Result<(&Member, &str), Problem> {
        let session = self.0.as_ref().ok_or_else(sign_in)?;
        Ok((&session.who.member, &session.form_token))
    }

    /// Whether something that was submitted by somebody is the visitor's own. Who signs in on the aggregator's machine
    /// is whoever submits there by command.
    pub fn owns(&self, submitter: &str) -> bool {
        let name = self.member().map(Member::to_string).unwrap_or_default();
        name == submitter || (submitter == LOCAL && name.strip_prefix("operator/") == Some(LOCAL))
    }

    /// A file on its way to the visitor. It breaks off once they are refused, as all their connections do.
    pub fn while_let_in<S>(
        &self,
        refused: RevocationList,
        pieces: S,
    ) -> impl Stream<Item = anyhow::Result<Bytes>> + Send + 'static + use<S>
    where
        S: Stream<Item = anyhow::Result<Bytes>> + Send + 'static,
    {
        let guest = self.0.as_ref().map(|session| session.who.clone());
        let is_in = move |guest: &Guest| !refused.ends_session(&guest.member, guest.since);
        pieces.map(move |piece| {
            ensure!(guest.as_ref().is_some_and(&is_in), "its reader was refused meanwhile");
            piece
        })
    }

    /// The kind of people it is.
    pub fn caller(&self) -> Caller {
        let identity = match self.member() {
            Some(member) => PeerIdentity::Member(member.clone()),
            None => PeerIdentity::Anonymous,
        };
        Caller::of(&identity)
    }
}

/// Lets a request through to its page, or says why not.
pub async fn gate(State(portal): State<Arc<Portal>>, request: Request, next: Next) -> Response {
    let (address, headers) = (request.uri().path().to_owned(), request.headers().clone());
    let visitor = match portal.visitor(&headers).await {
        Ok(visitor) => visitor,
        Err(error) => {
            return framed(&portal, &Visitor(None), &address, Problem::from(error).into_response());
        }
    };
    let response = match admit(&portal, &visitor, request).await {
        Ok(mut request) => {
            request.extensions_mut().insert(visitor.clone());
            next.run(request).await
        }
        Err(problem) => problem.into_response(),
    };
    framed(&portal, &visitor, &address, response)
}

async fn admit(portal: &Portal, visitor: &Visitor, request: Request) -> Result<Request, Problem> {
    let path = request.extensions().get::<MatchedPath>().map(|path| path.as_str().to_owned());
    let (rule, caller) = (path.as_deref().and_then(Rule::of), visitor.caller());
    let is_for = rule.is_some_and(|rule| rule.admits(caller, portal.public_catalogue));
    if !is_for && caller == Caller::Anonymous {
        // Strangers are not told what there is.
        return Err(sign_in());
    }
    if !is_for {
        return Err(match rule {
            None => Problem::unknown("What there is stands at the top."),
            Some(_) => Problem::new(
                StatusCode::FORBIDDEN,
                "This page is for others",
                "Your role does not allow it: ask an operator of the aggregator.",
            ),
        });
    }
    // A link that signs in is a secret itself, and nobody who follows it has a session yet. Nor has a command.
    let needs_no_session = matches!(path.as_deref(), Some(ENTER | codes::BEGIN | codes::ANSWER));
    if matches!(*request.method(), Method::GET | Method::HEAD) || needs_no_session {
        return Ok(request);
    }
    let old = |status| {
        let text = "The form was not sent from a page of this session, or is too long. Open its page again.";
        Problem::new(status, "Nothing was changed", text)
    };
    match &visitor.0 {
        Some(session) => session.check(request).await.map_err(old),
        None => Err(old(StatusCode::FORBIDDEN)),
    }
}

/// Puts the frame around a sheet; leaves files and redirections as they are.
fn framed(portal: &Portal, visitor: &Visitor, address: &str, mut response: Response) -> Response {
    let Some(mut sheet) = response.extensions_mut().remove::<PageContent>() else {
        return response;
    };
    let tells_the_way_in = address == "/" || sheet.status == StatusCode::UNAUTHORIZED;
    if portal.organisation.is_some() && visitor.0.is_none() && tells_the_way_in {
        sheet.main = html! { (organisation::invitation(address, None)) (sheet.main) };
    }
    let sections = sections(portal, visitor);
    let name = visitor.member().map(Member::to_string).unwrap_or_default();
    let page = Page {
        title: &sheet.title,
        site: SITE,
        sections: &sections,
        section: Page::section_of(&sections, address),
        visitor: visitor.0.as_ref().map(|session| tributary_pages::Visitor {
            name: &name,
            leave: LEAVE,
            token: &session.form_token,
        }),
        reload: sheet.reload.map(|seconds| Reload { seconds, still: "?reload=no" }),
        main: &sheet.main,
    };
    let mut whole = web::page(sheet.status, page.render(), sheet.reload);
    // Its cookies, and where it leads on to.
    for name in [SET_COOKIE, REFRESH] {
        for value in response.headers().get_all(&name) {
            whole.headers_mut().append(&name, value.clone());
        }
    }
    whole
}

/// Names and addresses of the sections that are for this visitor.
fn sections(portal: &Portal, visitor: &Visitor) -> Vec<(&'static str, &'static str)> {
    let caller = visitor.caller();
    let own = PAGES.iter().filter(|rule| rule.admits(caller, portal.public_catalogue));
    own.filter_map(|rule| Some((rule.section?.title, rule.path))).collect()
}

fn sign_in() -> Problem {
    Problem::saying(StatusCode::UNAUTHORIZED, "Sign in", how_to_sign_in())
}

/// How people get in.
pub fn how_to_sign_in() -> Markup {
    html! {
        p { "These pages are for people with a role at this aggregator. A link signs you in, once:" }
        ul {
            li { "with an identity of your own: " code { "aggregator portal --identity DIR" } }
            li { "without one: an operator makes the link with " code { "aggregator role link" } }
        }
        // A browser that comes from another site leaves its cookie behind; a link within this one brings it along.
        p { "Are you signed in already? " a href="" { "Open this page again" } "." }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::SystemTime;

    use tributary_transport::{RevocationSet, Revocations};

    use super::*;

    #[tokio::test]
    async fn a_download_ends_with_the_role_of_its_reader() {
        let member: Member = "researcher/ada".parse().unwrap();
        let who = Guest { member: member.clone(), since: SystemTime::now(), is_vouched: false };
        let visitor = Visitor(Some(Session { who, form_token: String::new() }));
        let refused = Revocations::new(RevocationSet::default());
        let pieces = tokio_stream::iter([1_u8, 2].map(|byte| Ok(Bytes::from(vec![byte]))));
        let mut pieces = pin!(visitor.while_let_in(refused.list(), pieces));
        assert!(pieces.next().await.unwrap().is_ok());
        let gone = RevocationSet { members: [member].into(), ..RevocationSet::default() };
        assert!(refused.replace(gone));
        assert!(pieces.next().await.unwrap().is_err());
    }
}
