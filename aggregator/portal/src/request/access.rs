//! The access rules for all pages, in one table that the gate enforces. A page without a rule is unreachable.

use tributary_transport::access::{Caller, allowed};

/// The visitors who may open a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// All visitors. For sign-in and other pages that reveal nothing about the federation.
    Everybody,
    /// Users who may make this gRPC call, so that a page shows no more than the API would.
    Of(&'static str),
    /// Users who may search the catalogue, or all visitors if it is public.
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
    /// Its name.
    pub title: &'static str,
    /// A description of the section.
    pub about: &'static str,
}

const SEARCH: &str = "/tributary.v1.Control/SearchCatalogue";
const SUBMIT: &str = "/tributary.v1.Control/SubmitJob";
const LIST: &str = "/tributary.v1.Control/ListJobs";
const STATUS: &str = "/tributary.v1.Control/JobStatus";
const CANCEL: &str = "/tributary.v1.Control/CancelJob";
const EVIDENCE: &str = "/tributary.v1.Control/FetchEvidence";
const MODEL: &str = "/tributary.v1.Control/FetchModel";
const RELEASE: &str = "/tributary.v1.Control/FetchRelease";
const REQUEST: &str = "/tributary.v1.Control/RequestAccess";
const CLOSE: &str = "/tributary.v1.Control/CloseStudy";
const STUDIES: &str = "/tributary.v1.Control/ListStudies";
const PROJECTS: &str = "/tributary.v1.Control/ListProjects";
const NOTIFICATIONS: &str = "/tributary.v1.Control/Notifications";
const REVOKE: &str = "/tributary.v1.Control/Revoke";

/// The rules for all pages except those of the organisation's sign-in.
pub const PAGES: &[Rule] = &[
    led_to("/style.css", Audience::Everybody),
    led_to("/", Audience::Everybody),
    led_to("/enter/{secret}", Audience::Everybody),
    led_to("/leave", Audience::Everybody),
    section(
        "/catalogue",
        Audience::Catalogue,
        "Catalogue",
        "Find out which datasets agencies have, and what they may be used for.",
    ),
    led_to("/catalogue/{agency}/{dataset}", Audience::Catalogue),
    led_to("/catalogue/{agency}/{dataset}/{format}", Audience::Catalogue),
    led_to("/data.json", Audience::Catalogue),
    section(
        "/ask",
        Audience::Of(SUBMIT),
        "Ask",
        "Run an SQL query at all agencies that have a dataset, and see first what it costs.",
    ),
    // An answer is computed from its query's evidence, which every role may fetch.
    led_to("/answers/{job}", Audience::Of(EVIDENCE)),
    led_to("/answers/{job}/again", Audience::Of(SUBMIT)),
    led_to("/answers/{job}/{file}", Audience::Of(EVIDENCE)),
    section(
        "/train",
        Audience::Of(SUBMIT),
        "Train",
        "Train a model on a dataset, from a form or a job file, and see first what it costs.",
    ),
    led_to("/train/file", Audience::Of(SUBMIT)),
    led_to("/train/submit", Audience::Of(SUBMIT)),
    section(
        "/projects",
        Audience::Of(PROJECTS),
        "Projects",
        "See whom you work with, which agencies have joined, and what was done.",
    ),
    led_to("/projects/{project}", Audience::Of(PROJECTS)),
    section(
        "/studies",
        Audience::Of(STUDIES),
        "Studies",
        "Ask agencies for access to a dataset, once for many jobs, and see what they say.",
    ),
    led_to("/studies/new", Audience::Of(REQUEST)),
    led_to("/studies/{study}", Audience::Of(STUDIES)),
    led_to("/studies/{study}/close", Audience::Of(CLOSE)),
    section(
        "/jobs",
        Audience::Of(LIST),
        "Jobs",
        "See running and waiting jobs, their costs and their models.",
    ),
    led_to("/jobs/{job}", Audience::Of(STATUS)),
    led_to("/jobs/{job}/cancel", Audience::Of(CANCEL)),
    // Any user who may see jobs can obtain a model card's content. The files need their own permissions.
    led_to("/models/{job}", Audience::Of(STATUS)),
    led_to("/models/{job}/release.tar", Audience::Of(RELEASE)),
    led_to("/models/{job}/{*file}", Audience::Of(MODEL)),
    section(
        "/notifications",
        Audience::Of(NOTIFICATIONS),
        "Notifications",
        "See what has happened to your studies and jobs, and choose where that is mailed.",
    ),
    // No call lists people, so the page is for the role that manages members.
    section(
        "/operations",
        Audience::Of(REVOKE),
        "Operations",
        "Check health, certificates and versions, and see all agencies, people and projects.",
    ),
];

/// The rules for the pages of the organisation's sign-in. `/connect` does its own authorisation.
const OF_ORGANISATION: &[Rule] = &[
    led_to("/sign-in", Audience::Everybody),
    led_to("/sign-in/back", Audience::Everybody),
    led_to("/sign-in/logout", Audience::Everybody),
    led_to("/sign-out", Audience::Everybody),
    led_to("/connect", Audience::Everybody),
    led_to("/connect/begin", Audience::Everybody),
    led_to("/connect/answer", Audience::Everybody),
];

const fn led_to(path: &'static str, audience: Audience) -> Rule {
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
    pub fn of(path: &str) -> Option<&'static Self> {
        PAGES.iter().chain(OF_ORGANISATION).find(|rule| rule.path == path)
    }

    /// Whether this kind of caller may open the page.
    pub fn admits(&self, caller: Caller, public_catalogue: bool) -> bool {
        let may = |call| allowed(call).is_some_and(|callers| callers.contains(&caller));
        match self.audience {
            Audience::Everybody => true,
            Audience::Of(call) => may(call),
            Audience::Catalogue => public_catalogue || may(SEARCH),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_transport::Role;

    #[test]
    fn a_page_is_for_those_who_may_make_its_call() {
        let admits = |path: &str, caller, public| Rule::of(path).unwrap().admits(caller, public);
        for rule in PAGES {
            if let Audience::Of(call) = rule.audience {
                assert!(allowed(call).is_some(), "{}: there is no call {call}", rule.path);
                assert!(!rule.admits(Caller::Anonymous, true), "{}", rule.path);
            }
            // Agencies have their node and its desk.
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
        assert!(Rule::of("/anything").is_none());
    }
}
