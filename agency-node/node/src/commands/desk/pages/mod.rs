//! The pages of the desk (the data stewards' web interface), with one module per page or large section.

pub mod audit_log;
pub mod budget;
pub mod card;
pub mod cards;
pub mod confirm;
pub mod datasets;
pub mod decision;
mod fit;
pub mod home;
pub mod link_sign_in;
pub mod models;
pub mod notice;
mod problems;
pub mod request;
pub mod requests;

use axum::Extension;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::PageContent;
use super::gate::DeskRequest;

/// The context of the HTTP request, which every page receives.
type RequestContext = Extension<DeskRequest>;

/// A page, or an error page.
type PageResult = Result<PageContent, PageContent>;

/// Runs `work` without blocking other pages. It is code that an `agency-node` command also uses, and it may read a
/// whole dataset.
fn run_blocking<T>(work: impl Future<Output = T>) -> T {
    block_in_place(|| Handle::current().block_on(work))
}
