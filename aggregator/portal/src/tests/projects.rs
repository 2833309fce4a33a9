//! Tests project isolation on every page and gRPC call, for a member of a project, a researcher outside it, an operator
//! and an auditor.

use std::path::Path;

use tokio_stream::StreamExt as _;
use tonic::Request;
use tributary_control_plane::api::control::{ControlService, ServiceLocation};
use tributary_store::Commit;
use tributary_transport::PeerIdentity;
use tributary_transport::access::ACCESS;
use tributary_transport::v1::control_server::Control as _;
use tributary_wire::v1;

use super::*;
use crate::fixtures::projects::{ADA, EVE, create, join};

const JOB: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");
const STUDY: &str = "title = \"Hidden study\"\npurpose = \"b\"\ndataset = \"flights\"\nepsilon = 2\nuntil = \"2999-01-01\"";

/// The users who can see the project.
const INSIDERS: [&str; 3] = [ADA, "operator/joe", "auditor/joe"];

/// Starts a site with [`ADA`]'s project `cardio`, which contains the query `Site::answered_query`, the jobs
/// `hidden-model` and `hidden-runs`, and a study. The job `open` is outside the project and waits for `hidden-runs`.
/// Also returns the study's hash.
async fn site_with_project() -> (Site, String) {
    let site = Site::start("public_catalogue = true").await;
    let store = &site.store;
    create(store, "cardio", "").await.unwrap();
    join(store, "cardio", &["cdc", "doe", "ed", "hud", "nih", "va"]).await;
    for job in [site.answered_query.as_str(), "hidden-model", "hidden-runs"] {
        store.put_in_project(job, "cardio").await.unwrap();
    }
    add_started_job(store, "hidden-model", JobState::Done).await;
    add_started_job(store, "hidden-runs", JobState::Training).await;
    add_queued_job(store, "open").await;
    let state = Some((JobState::Waiting, "job hidden-runs runs first".to_owned()));
    store.commit("open", &Commit { state, ..Commit::default() }).await.unwrap();
    let file = format!("project = \"cardio\"\n{STUDY}");
    let study = tributary_control_plane::submission::request_study(store, &file, ADA, &site.actor)
        .await
        .unwrap();
    (site, study.hash.to_string())
}

/// Whether a text reveals anything about the project.
fn reveals_project(text: &str, site: &Site, study: &str) -> bool {
    let words = ["cardio", "hidden-", "Hidden study", &site.answered_query, &study[..12]];
    words.iter().any(|word| text.contains(word))
}

#[tokio::test]
async fn no_page_reveals_a_project_to_a_non_member() {
    let (site, study) = site_with_project().await;
    let eve = site.sign_in(EVE).await;
    let mut insiders = Vec::new();
    for who in INSIDERS {
        insiders.push((who.parse::<Member>().unwrap(), site.sign_in(who).await));
    }
    let absent_study = "0".repeat(64);
    for rule in PAGES
        .iter()
        .filter(|rule| rule.path != SIGN_OUT_FORM_PATH && !rule.path.contains("{secret}"))
    {
        let job = match rule.path {
            path if path.starts_with("/answers") => site.answered_query.as_str(),
            path if path.ends_with("cancel") => "hidden-runs",
            _ => "hidden-model",
        };
        let address = rule.path.replace("{agency}/{dataset}", "nih/flights");
        let address = address.replace("{format}", "card.json").replace("{file}", "answer.csv");
        let address = address.replace("{*file}", "model-card.json");
        // Each placeholder is filled with the name of a hidden item, and with the name of an item that does not exist.
        // A non-member must get the same page for both.
        let placeholders = [
            ("{job}", job, "absent"),
            ("{study}", &study, &absent_study),
            ("{project}", "cardio", "absent"),
        ];
        let Some((placeholder, hidden, absent)) =
            placeholders.into_iter().find(|p| address.contains(p.0))
        else {
            for cookie in [eve.as_str(), ""] {
                let page = site.get(&address, cookie).await;
                assert!(!reveals_project(&page, &site, &study), "{address}: {page}");
            }
            continue;
        };
        let [hidden_url, absent_url] =
            [hidden, absent].map(|name| address.replace(placeholder, name));
        let body = |answer: &str| answer.split_once("\r\n\r\n").unwrap().1.to_owned();
        let (page, absent_page) =
            (site.get(&hidden_url, &eve).await, site.get(&absent_url, &eve).await);
        // A page for operators is refused before anything is looked up.
        let refusal = if rule.admits(Caller::Person(Role::Researcher), true) { 404 } else { 403 };
        assert_eq!([status(&page), status(&absent_page)], [refusal; 2], "{hidden_url}: {page}");
        assert_eq!(body(&page).replace(hidden, absent), body(&absent_page), "{hidden_url}");
        assert!(
            [refusal, 405].contains(&status(&site.post(&hidden_url, &eve, "").await)),
            "{hidden_url}"
        );
        for (member, cookie) in &insiders {
            let caller = Caller::from_identity(&PeerIdentity::Member(member.clone()));
            let expected = if rule.admits(caller, true) { 200 } else { 403 };
            let page = site.get(&hidden_url, cookie).await;
            assert_eq!(status(&page), expected, "{member}, {hidden_url}: {page}");
        }
    }
    // These pages could mention the project indirectly: lists, a job that waits for a hidden job, and the form for a
    // query that has already run in the project.
    let query_form_url = pages::queries::ask::form_url(fixture::SQL) + "&project=none";
    for address in
        ["/jobs", "/jobs?words=toy", "/jobs/open", "/studies", "/projects", &query_form_url]
    {
        let page = site.get(address, &eve).await;
        assert!(
            status(&page) == 200 && !reveals_project(&page, &site, &study),
            "{address}: {page}"
        );
        // The auditor is left out, because auditors may not open the query form.
        for (member, cookie) in &insiders[..2] {
            let page = site.get(address, cookie).await;
            assert!(reveals_project(&page, &site, &study), "{member}, {address}: {page}");
        }
    }
    assert!(!site.get(&query_form_url, &eve).await.contains("was run on"));
    assert!(site.get(&query_form_url, &insiders[0].1).await.contains("was run on"));
}

#[tokio::test]
async fn home_page_lists_a_project_until_its_agencies_join() {
    let site = Site::start("").await;
    create(&site.store, "cardio", "").await.unwrap();
    let shows = async |who: &str| {
        site.get("/", &site.sign_in(who).await).await.contains("href=\"/projects/cardio\"")
    };
    assert_eq!((shows(ADA).await, shows("operator/joe").await), (true, true));
    assert!(!shows(EVE).await);
    join(&site.store, "cardio", &["cdc", "doe", "ed", "hud", "nih", "va"]).await;
    assert!(!shows(ADA).await);
}

#[tokio::test]
async fn a_project_members_queries_and_studies_default_to_that_project() {
    let (site, _) = site_with_project().await;
    let ada = site.sign_in(ADA).await;
    let query_url = pages::queries::ask::form_url(fixture::SQL);
    assert!(site.get(&query_url, &ada).await.contains("The query runs in project cardio"));
    let submitted = site.post("/ask", &ada, query_url.split_once('?').unwrap().1).await;
    let job = header(&submitted, "location").strip_prefix("/answers/").unwrap();
    assert_eq!(site.store.project_of(job).await.unwrap().as_deref(), Some("cardio"));
    let form = "title=Mine&purpose=b&dataset=flights&research=general&operations=query&epsilon=1&until=2999-01-01";
    assert_eq!(status(&site.post("/studies/new", &ada, form).await), 200);
    let page = site.get("/projects/cardio", &ada).await;
    assert!(page.contains(job) && page.contains("Mine") && !page.contains("/jobs/open"), "{page}");
    create(&site.store, "second", "").await.unwrap();
    let several = site.post("/studies/new", &ada, form).await;
    assert!(
        status(&several) == 400 && several.contains("set the project to one of cardio, second"),
        "{several}"
    );
}

/// Makes the gRPC call `name` as the user `who` for this job and study, and returns the result as text. Returns `None`
/// for calls unrelated to projects.
async fn call(
    service: &ControlService,
    (name, who): (&str, &str),
    job: &str,
    study: &str,
) -> Option<String> {
    fn request_as<T>(who: &str, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request
            .extensions_mut()
            .insert(tributary_control_plane::api::caller::Caller::Member(who.parse().unwrap()));
        request
    }
    macro_rules! unary {
        ($call:ident, $message:expr) => {
            match service.$call(request_as(who, $message)).await {
                Ok(reply) => format!("{:?}", reply.into_inner()),
                Err(status) => format!("{:?}: {}", status.code(), status.message()),
            }
        };
    }
    macro_rules! streaming {
        ($call:ident, $message:expr) => {
            match service.$call(request_as(who, $message)).await {
                Ok(reply) => format!("{:?}", reply.into_inner().collect::<Vec<_>>().await),
                Err(status) => format!("{:?}: {}", status.code(), status.message()),
            }
        };
    }
    let named = || v1::JobRequest { job: job.to_owned() };
    Some(match name {
        // It queues its job with the code of `SubmitJob`.
        "UploadJob" => return None,
        "SubmitJob" => {
            let of_study = format!("study = \"{study}\"\n{JOB}");
            let [first, second] =
                [(JOB.to_owned(), job), (of_study, "")].map(|(job_toml, from)| {
                    v1::SubmitJobRequest {
                        sql: String::new(),
                        job_toml,
                        from_job: from.to_owned(),
                        manifest_version: tributary_job::manifest::MANIFEST_VERSION,
                    }
                });
            unary!(submit_job, first) + &unary!(submit_job, second)
        }
        "ListJobs" => streaming!(list_jobs, v1::ListJobsRequest {}),
        "JobStatus" => {
            unary!(job_status, named()) + &unary!(job_status, v1::JobRequest { job: "open".into() })
        }
        "CancelJob" => unary!(cancel_job, named()),
        "ArrangeJob" => {
            let arrangement = v1::JobArrangement::Hold.into();
            unary!(arrange_job, v1::ArrangeJobRequest { job: job.to_owned(), arrangement })
        }
        "FetchModel" => streaming!(fetch_model, named()),
        "FetchRelease" => streaming!(fetch_release, named()),
        "FetchEvidence" => streaming!(fetch_evidence, named()),
        "ShowLineage" => {
            let none = v1::LineageRequest::default;
            unary!(show_lineage, v1::LineageRequest { job: job.to_owned(), ..none() })
                + &unary!(
                    show_lineage,
                    v1::LineageRequest { dataset: "nih/flights".into(), ..none() }
                )
        }
        "ListStudies" => {
            streaming!(
                list_studies,
                v1::ListStudiesRequest {
                    spending_of: hex::decode(study).unwrap(),
                    capabilities: tributary_wire::Capabilities::own().names(),
                    ..Default::default()
                }
            )
        }
        "CloseStudy" => {
            unary!(close_study, v1::CloseStudyRequest { study: hex::decode(study).unwrap() })
        }
        "ListReleases" => unary!(list_releases, v1::ReleasesRequest::default()),
        "ListProjects" => streaming!(list_projects, v1::ListProjectsRequest {}),
        // The control plane's `projects::tests` covers `SearchCatalogue` and `RequestAccess`. `IssueToken`, `Revoke`,
        // `WaiveModel`, `PromoteModel`, `RecallModel` and `ChangeProject` are for operators only.
        "ShowVersion" | "ListAgencies" | "OpenPortal" | "SearchCatalogue" | "RequestAccess" => {
            return None;
        }
        "IssueToken" | "Revoke" | "WaiveModel" | "PromoteModel" | "RecallModel"
        | "ChangeProject" => {
            return None;
        }
        // The control plane's `notifications::tests` covers project isolation for this call.
        "Notifications" => return None,
        other => panic!("{other} has no project isolation test"),
    })
}

#[tokio::test]
async fn no_grpc_call_reveals_a_project_to_a_non_member() {
    let (site, study) = site_with_project().await;
    let service = ControlService {
        dir: DataDir::new_unchecked(site._folder.path()),
        store: site.store.clone(),
        portal: None,
        identity: Arc::new(Identity::generate().unwrap()),
        location: ServiceLocation::NotRunning,
    };
    let absent_study = "0".repeat(64);
    for (path, callers) in ACCESS {
        let Some(name) = path.strip_prefix("/tributary.v1.Control/") else { continue };
        let job = "hidden-model";
        let Some(hidden) = call(&service, (name, EVE), job, &study).await else { continue };
        let absent = call(&service, (name, EVE), "absent", &absent_study).await.unwrap();
        assert_eq!(hidden.replace(job, "absent").replace(&study, &absent_study), absent, "{name}");
        assert!(!reveals_project(&absent, &site, &study), "{name}: {absent}");
        for who in INSIDERS {
            if callers.contains(&Caller::from_identity(&PeerIdentity::Member(who.parse().unwrap())))
            {
                let response = call(&service, (name, who), job, &study).await.unwrap();
                assert!(
                    response != hidden && !response.contains("NotFound"),
                    "{name}, {who}: {response}"
                );
            }
        }
    }
}

/// The types ensure that lookups of jobs, studies and datasets take a `View`, which restricts the store to the projects
/// that one visitor may see. This test ensures that no page or call reads the store directly, or creates a view other
/// than the visitor's.
#[test]
fn pages_and_calls_never_bypass_the_view() {
    // Store calls that may bypass project isolation. They read sign-in data, the list of connected agencies, or details
    // of a job that was obtained from a view.
    const EXEMPT_FROM_ISOLATION: &[&str] = &[
        "account_of",
        "certified_until",
        "clone",
        "connected",
        "end_session",
        "find_link",
        "has_account",
        "job_log_range",
        "move_session_end",
        "put_link",
        "put_session",
        "session",
        "take_link",
        "use_code",
    ];
    fn sources(path: &Path, found: &mut Vec<(String, String)>) {
        let name = path.display().to_string();
        if path.file_stem().is_some_and(|stem| stem.to_string_lossy().ends_with("tests")) {
            return;
        }
        if path.is_dir() {
            path.read_dir().unwrap().for_each(|entry| sources(&entry.unwrap().path(), found));
        } else {
            let text = std::fs::read_to_string(path).unwrap();
            let code = text.split("mod tests {").next().unwrap().lines();
            let code = code.filter(|line| !line.trim_start().starts_with("//"));
            found.push((name, code.flat_map(str::split_whitespace).collect()));
        }
    }
    let find_bypass = |code: &str| {
        let calls = ["store.", "store()."].into_iter().flat_map(|mark| code.split(mark).skip(1));
        let calls = calls.map(|rest| rest.split('(').next().unwrap_or_default());
        let is_name = |call: &&str| call.chars().all(|c| c.is_ascii_lowercase() || c == '_');
        let mut calls = calls.filter(is_name).filter(|call| !EXEMPT_FROM_ISOLATION.contains(call));
        let other = ["View::unrestricted", "Store::"].into_iter().find(|word| code.contains(word));
        calls.next().or(other).map(str::to_owned)
    };
    for code in ["portal.store.jobs().await", "view.store().job(id)", "View::unrestricted(&store)"]
    {
        assert!(find_bypass(code).is_some(), "{code}");
    }
    let (root, mut found) = (Path::new(env!("CARGO_MANIFEST_DIR")), Vec::new());
    for name in
        ["src", "../control-plane/src/api/control.rs", "../control-plane/src/identity/links.rs"]
    {
        sources(&root.join(name), &mut found);
    }
    // The search must have found the source files, or the check below would pass trivially.
    assert!(found.len() > 20);
    // The operations page is exempt: operators see every project, and `tests::operations` checks that only they can
    // open it.
    found.retain(|(file, _)| !Path::new(file).ends_with("content/operations.rs"));
    let bypasses: Vec<_> =
        found.iter().filter_map(|(file, code)| Some((file, find_bypass(code)?))).collect();
    assert!(
        bypasses.is_empty(),
        "read through the view, or add an exemption that explains why project isolation does not apply: {bypasses:?}"
    );
}
