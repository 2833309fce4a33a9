//! The access rules for all pages, in one table that the access control middleware (`gate.rs`) enforces. A page without
//! a rule is unreachable.

use tributary_transport::access::{Caller, allowed_callers};

/// The visitors who may open a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// All visitors. For sign-in and other pages that reveal nothing about the federation.
    Everybody,
    /// Users who may make this gRPC call, so that a page shows no more than the API would.
    CallersOf(&'static str),
    /// Users who may search the catalogue, or all visitors if the catalogue is public.
    Catalogue,
}

/// The access rule of one route.
#[derive(Debug, Clone, Copy)]
pub struct Rule {
    /// The route pattern.
    pub path: &'static str,
    /// The visitors who may open the page.
    pub audience: Audience,
    /// The page's navigation entry, if it has one.
    pub section: Option<Section>,
}

/// An entry in the site's navigation.
#[derive(Debug, Clone, Copy)]
pub struct Section {
    /// The section's title.
    pub title: &'static str,
    /// A description of the section.
    pub about: &'static str,
}

const SEARCH: &str = "/tributary.v1.Control/SearchCatalogue";
const SUBMIT: &str = "/tributary.v1.Control/SubmitJob";
const LIST: &str = "/tributary.v1.Control/ListJobs";
const STATUS: &str = "/tributary.v1.Control/JobStatus";
const CANCEL: &str = "/tributary.v1.Control/CancelJob";
const ARRANGE: &str = "/tributary.v1.Control/ArrangeJob";
const EVIDENCE: &str = "/tributary.v1.Control/FetchEvidence";
const MODEL: &str = "/tributary.v1.Control/FetchModel";
const RELEASE: &str = "/tributary.v1.Control/FetchRelease";
const RELEASES: &str = "/tributary.v1.Control/ListReleases";
const PROMOTE: &str = "/tributary.v1.Control/PromoteModel";
const RECALL: &str = "/tributary.v1.Control/RecallModel";
const REQUEST: &str = "/tributary.v1.Control/RequestAccess";
const CLOSE: &str = "/tributary.v1.Control/CloseStudy";
const STUDIES: &str = "/tributary.v1.Control/ListStudies";
const PROJECTS: &str = "/tributary.v1.Control/ListProjects";
const NOTIFICATIONS: &str = "/tributary.v1.Control/Notifications";
const REVOKE: &str = "/tributary.v1.Control/Revoke";

/// The rules for all pages except those of single sign-on.
pub const PAGES: &[Rule] = &[
    unlisted("/style.css", Audience::Everybody),
    unlisted("/", Audience::Everybody),
    unlisted("/enter/{secret}", Audience::Everybody),
    unlisted("/leave", Audience::Everybody),
    unlisted("/notice", Audience::Everybody),
    section(
        "/catalogue",
        Audience::Catalogue,
        "Catalogue",
        "Find out which datasets agencies have, and what they may be used for.",
    ),
    unlisted("/catalogue/{agency}/{dataset}", Audience::Catalogue),
    unlisted("/catalogue/{agency}/{dataset}/{format}", Audience::Catalogue),
    unlisted("/data.json", Audience::Catalogue),
    section(
        "/ask",
        Audience::CallersOf(SUBMIT),
        "Run query",
        "Run an SQL query at all agencies that have a dataset, with a preview of the privacy cost.",
    ),
    // An answer is computed from its query's evidence, which every user role may fetch.
    unlisted("/answers/{job}", Audience::CallersOf(EVIDENCE)),
    unlisted("/answers/{job}/again", Audience::CallersOf(SUBMIT)),
    unlisted("/answers/{job}/{file}", Audience::CallersOf(EVIDENCE)),
    section(
        "/train",
        Audience::CallersOf(SUBMIT),
        "Train",
        "Train a model on a dataset, from a form or a job file, with a preview of the privacy cost.",
    ),
    unlisted("/train/file", Audience::CallersOf(SUBMIT)),
    unlisted("/train/submit", Audience::CallersOf(SUBMIT)),
    section(
        "/projects",
        Audience::CallersOf(PROJECTS),
        "Projects",
        "See each project's members, agencies, studies and jobs.",
    ),
    unlisted("/projects/{project}", Audience::CallersOf(PROJECTS)),
    section(
        "/studies",
        Audience::CallersOf(STUDIES),
        "Studies",
        "Request access to a dataset, once for many jobs, and see the agencies' decisions.",
    ),
    unlisted("/studies/new", Audience::CallersOf(REQUEST)),
    unlisted("/studies/{study}", Audience::CallersOf(STUDIES)),
    unlisted("/studies/{study}/close", Audience::CallersOf(CLOSE)),
    section(
        "/jobs",
        Audience::CallersOf(LIST),
        "Jobs",
        "See running and waiting jobs, their costs and their models.",
    ),
    unlisted("/jobs/{job}", Audience::CallersOf(STATUS)),
    unlisted("/jobs/{job}/cancel", Audience::CallersOf(CANCEL)),
    unlisted("/jobs/{job}/hold", Audience::CallersOf(ARRANGE)),
    unlisted("/jobs/{job}/resume", Audience::CallersOf(ARRANGE)),
    unlisted("/jobs/{job}/accept-fewer-records", Audience::CallersOf(ARRANGE)),
    section(
        "/models",
        Audience::CallersOf(RELEASES),
        "Models",
        "See each model's versions and their quality, and which version is current.",
    ),
    unlisted("/models/{job}/promote", Audience::CallersOf(PROMOTE)),
    unlisted("/models/{job}/recall", Audience::CallersOf(RECALL)),
    // The model page shows the model card, whose content is available to any user who may see jobs. Downloading the
    // signed release or the model's files needs a separate permission.
    unlisted("/models/{job}", Audience::CallersOf(STATUS)),
    unlisted("/models/{job}/release.tar", Audience::CallersOf(RELEASE)),
    unlisted("/models/{job}/{*file}", Audience::CallersOf(MODEL)),
    section(
        "/notifications",
        Audience::CallersOf(NOTIFICATIONS),
        "Notifications",
        "See what has happened to your studies and jobs, and choose the email address for notifications.",
    ),
    // No gRPC call lists users, so the page `/operations`, which lists them, requires the permission to revoke members.
    section(
        "/operations",
        Audience::CallersOf(REVOKE),
        "Operations",
        "Check health, certificates and versions, and see all agencies, people and projects.",
    ),
];

/// The rules for the pages of single sign-on. `/connect` does its own authorisation.
const SIGN_IN_PAGES: &[Rule] = &[
    unlisted("/sign-in", Audience::Everybody),
    unlisted("/sign-in/back", Audience::Everybody),
    unlisted("/sign-in/logout", Audience::Everybody),
    unlisted("/sign-out", Audience::Everybody),
    unlisted("/connect", Audience::Everybody),
    unlisted("/connect/begin", Audience::Everybody),
    unlisted("/connect/answer", Audience::Everybody),
];

/// Creates the rule for a page that has no navigation entry.
const fn unlisted(path: &'static str, audience: Audience) -> Rule {
    Rule { path, audience, section: None }
}

const fn section(
    path: &'static str,
    audience: Audience,
    title: &'static str,
    about: &'static str,
) -> Rule {
    Rule { path, audience, section: Some(Section { title, about }) }
}

impl Rule {
    /// Returns the rule for a route pattern.
    pub fn for_path(path: &str) -> Option<&'static Self> {
        PAGES.iter().chain(SIGN_IN_PAGES).find(|rule| rule.path == path)
    }

    /// Whether this kind of caller may open the page.
    pub fn admits(&self, caller: Caller, public_catalogue: bool) -> bool {
        let may = |call| allowed_callers(call).is_some_and(|callers| callers.contains(&caller));
        match self.audience {
            Audience::Everybody => true,
            Audience::CallersOf(call) => may(call),
            Audience::Catalogue => public_catalogue || may(SEARCH),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_transport::Role;

    #[test]
    fn page_access_matches_the_permissions_of_its_grpc_call() {
        let admits =
            |path: &str, caller, public| Rule::for_path(path).unwrap().admits(caller, public);
        for rule in PAGES {
            if let Audience::CallersOf(call) = rule.audience {
                assert!(allowed_callers(call).is_some(), "{}: there is no call {call}", rule.path);
                assert!(!rule.admits(Caller::Anonymous, true), "{}", rule.path);
            }
            // Agencies have no access to the portal's protected pages; they use their node's own web interface.
            assert_eq!(
                rule.admits(Caller::Agency, false),
                rule.audience == Audience::Everybody,
                "{}",
                rule.path
            );
            assert!(rule.admits(Caller::Person(Role::Operator), false), "{}", rule.path);
        }
        let auditor = Caller::Person(Role::Auditor);
        assert!(admits("/models/{job}", auditor, false));
        assert!(!admits("/models/{job}/{*file}", auditor, false));
        assert!(admits("/answers/{job}", auditor, false) && !admits("/ask", auditor, false));
        assert!(admits("/data.json", Caller::Anonymous, true));
        assert!(!admits("/data.json", Caller::Anonymous, false));
        assert!(Rule::for_path("/anything").is_none());
    }
}
