//! The `/notice` route, which records that a signed-in user agrees to the notice of use. `gate.rs` shows the notice.

use axum::Extension;
use axum::extract::Form;
use axum::response::Response;
use tributary_daemon::web::{NoticeForm, Session, redirect_home};

use super::RequestContext;

/// Records the agreement, and continues to the page that the user asked for.
pub async fn agree(
    Extension(desk_request): RequestContext,
    Form(form): Form<NoticeForm>,
) -> Response {
    let Some(notice) = &desk_request.desk.notice else { return redirect_home() };
    if let Some(steward) = &desk_request.steward {
        tracing::info!(steward = %steward.name, "agreed to the notice of use");
    }
    let session = Session { user: (), form_token: desk_request.token.clone() };
    notice.agree(&session, &form.next)
}
