//! Tests of job submission from the training form and from an uploaded job file.

use tributary_job::JobSpec;
use tributary_wire::limits::MAX_JOB_BYTES;

use super::*;

const TOY: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");

/// The URL of the training form with the dataset, target and columns chosen.
const CHOICES: &str =
    "/train?dataset=flights&target=dep_delay&columns=dep_delay&columns=origin+%2F+airport";

impl Site {
    /// Sends a multipart form with exactly these fields. The field `file` is sent as a file.
    async fn multipart(&self, path: &str, cookie: &str, fields: &[(&str, &[u8])]) -> String {
        let mut body = Vec::new();
        for (name, content) in fields {
            let file = if *name == "file" { "; filename=\"../job.toml\"" } else { "" };
            body.extend(
                format!("--edge\r\ncontent-disposition: form-data; name=\"{name}\"{file}\r\n\r\n")
                    .bytes(),
            );
            body.extend([content, &b"\r\n"[..]].concat());
        }
        body.extend(b"--edge--\r\n");
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: x\r\ncookie: {cookie}\r\ncontent-length: {}\r\n\
             content-type: multipart/form-data; boundary=edge\r\n\r\n",
            body.len()
        );
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    async fn upload(&self, cookie: &str, file: &[u8]) -> String {
        let token = self.token(cookie).await;
        self.multipart("/train/file", cookie, &[("token", token.as_bytes()), ("file", file)]).await
    }

    /// Submits the form of a review page, with the line endings that a browser sends.
    async fn press_submit(&self, cookie: &str, review: &str) -> String {
        let form = review.split("action=\"/train/submit\"").nth(1).expect(review);
        let value = |name: &str| {
            let after = form.split(&format!("name=\"{name}\" value=\"")).nth(1).unwrap();
            let escaped = after.split('"').next().unwrap().replace('\n', "\r\n");
            let entities = [("&quot;", "\""), ("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")];
            entities.iter().fold(escaped, |text, (entity, letter)| text.replace(entity, letter))
        };
        let fields = ["token", "job", "project", "study"].map(|name| (name, value(name)));
        let fields: Vec<_> = fields.iter().map(|(name, text)| (*name, text.as_bytes())).collect();
        self.multipart("/train/submit", cookie, &fields).await
    }

    /// Returns the job that a submission's response redirects to.
    async fn submitted(&self, response: &str) -> JobSpec {
        let id = header(response, "location").strip_prefix("/jobs/").expect(response);
        let stored = self.store.job(id).await.unwrap().unwrap();
        assert_eq!(stored.submitter, "researcher/ada");
        tributary_control_plane::jobs::StoredJob::new(stored).spec().unwrap().clone()
    }

    async fn job_count(&self) -> usize {
        self.store.jobs().await.unwrap().len()
    }
}

#[tokio::test]
async fn the_form_shows_the_cost_and_submits_that_job_once() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    // The pages of a dataset and of the fixture's finished job, `over`, both lead to the training form.
    for path in ["/catalogue/nih/flights", "/jobs/over"] {
        assert!(site.get(path, &ada).await.contains("action=\"/train\""), "{path}");
    }
    assert!(site.get("/train", &ada).await.contains("flights (6 agencies)"));
    let form = site.get("/train?dataset=flights", &ada).await;
    // The dataset card hides the column `tail_number`.
    assert!(
        form.contains("value=\"dep_delay\" checked") && !form.contains("tail_number"),
        "{form}"
    );

    let before = site.job_count().await;
    let purpose = "%3Cscript%3Ealert(1)%3C/script%3E+%22%5C";
    let review =
        site.get(&format!("{CHOICES}&epsilon=0.5&curve=yes&purpose={purpose}"), &ada).await;
    assert!(
        review.contains("At most epsilon 0.") && review.contains("Submit to 6 agencies"),
        "{review}"
    );
    assert!(!review.contains("<script"), "{review}");
    assert_eq!(site.job_count().await, before, "opening the review page must not create a job");

    let (first, second) =
        tokio::join!(site.press_submit(&ada, &review), site.press_submit(&ada, &review));
    assert_eq!(header(&first, "location"), header(&second, "location"));
    assert_eq!(site.job_count().await, before + 1);
    let job = site.submitted(&first).await;
    assert_eq!(job.description, format!("{SCRIPT} \"\\"));
    assert_eq!((job.data.label.column.as_str(), job.data.features.len()), ("dep_delay", 1));
    assert_eq!(job.privacy.epsilon, Some(0.5));
    assert!(
        job.evaluation.unwrap().every.unwrap() < job.training.rounds,
        "a learning curve needs more than one evaluation"
    );

    let page = site.get(header(&first, "location"), &ada).await;
    for part in [
        "What the job is waiting for",
        "Cancel this job",
        "appears here once it has been evaluated",
    ] {
        assert!(page.contains(part) && !page.contains("<script"), "{part}: {page}");
    }
}

#[tokio::test]
async fn invalid_form_shows_field_errors_and_keeps_the_choices() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    for (address, problem) in [
        (format!("{CHOICES}&epsilon=0,5"), "Error: enter a positive number"),
        (format!("{CHOICES}&epsilon=NaN"), "Error: enter a positive number"),
        (format!("{CHOICES}&epsilon=&purpose=a%0Ab"), "Error: enter one line"),
        (format!("{CHOICES}&epsilon=&family=%22"), "Error: choose one of"),
        (format!("{CHOICES}&epsilon=&kind=classes"), "classification needs a list of values"),
        (format!("{CHOICES}&epsilon=&study=0123456789"), "href=\"#study\""),
        (format!("{CHOICES}&epsilon=&project=other"), "href=\"#project\""),
        (
            "/train?dataset=flights&target=dep_delay&columns=dep_delay&epsilon=".into(),
            "tick at least one",
        ),
    ] {
        let page = site.get(&address, &ada).await;
        assert!(page.contains(problem) && !page.contains("/train/submit"), "{address}: {page}");
        assert!(page.contains("<option value=\"dep_delay\" selected>"), "{address}: {page}");
    }
    assert!(
        site.get("/train?dataset=%3Cb%3E", &ada).await.contains("dataset &quot;&lt;b&gt;&quot;")
    );
}

#[tokio::test]
async fn a_job_stays_within_its_project_and_study() {
    let site = Site::start("").await;
    let (ada, eve) = (site.sign_in("researcher/ada").await, site.sign_in("researcher/eve").await);
    let choices = format!("{CHOICES}&epsilon=1&study={}", site.study);
    let review = site.get(&choices, &ada).await;
    assert_eq!(
        site.submitted(&site.press_submit(&ada, &review).await).await.study,
        Some(site.study.clone())
    );
    assert!(
        !site.get(&choices, &eve).await.contains("/train/submit"),
        "a user must not be able to submit under another user's study"
    );

    fixtures::projects::create(&site.store, "ours", "").await.unwrap();
    fixtures::projects::join(&site.store, "ours", &["cdc", "doe", "ed", "hud", "nih", "va"]).await;
    let review = site.get(&format!("{CHOICES}&epsilon=1"), &ada).await;
    let response = site.press_submit(&ada, &review).await;
    assert_eq!(site.submitted(&response).await.project.as_deref(), Some("ours"));
    assert_eq!(status(&site.get(header(&response, "location"), &eve).await), 404);
    let foreign = site.upload(&eve, format!("project = \"ours\"\n{TOY}").as_bytes()).await;
    assert!(status(&foreign) == 400 && !foreign.contains("Title of ours"), "{foreign}");
}

#[tokio::test]
async fn a_refusal_after_the_review_page_shows_the_job_file_again() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    let choices = format!("{CHOICES}&epsilon=1");
    let review = site.get(&choices, &ada).await;
    // Use up Ada's queue quota.
    for number in 0..100 {
        add_queued_job(&site.store, &format!("toy-{number}")).await;
    }
    let before = site.job_count().await;
    let refused = site.press_submit(&ada, &review).await;
    assert!(status(&refused) == 400 && refused.contains("already in the queue"), "{refused}");
    assert!(refused.contains("dataset = &quot;flights&quot;"), "{refused}");
    assert_eq!(site.job_count().await, before);
    let review = site.get(&choices, &ada).await;
    assert!(
        review.contains("Why the job would be refused") && !review.contains("/train/submit"),
        "{review}"
    );
}

#[tokio::test]
async fn utf16_file_with_crlf_gives_the_same_job() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    // The text is near the size limit in UTF-8, and twice as large in UTF-16.
    let padding = "# comment\n".repeat(MAX_JOB_BYTES / 12);
    let text = format!("\u{feff}{}{padding}", TOY.replace("made-up", "m\u{e4}de-up"));
    let file: Vec<u8> =
        text.replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let review = site.upload(&ada, &file).await;
    let job = site.submitted(&site.press_submit(&ada, &review).await).await;
    assert!(job.description.contains("m\u{e4}de-up"), "{}", job.description);
    assert_eq!(job.data.features, JobSpec::from_toml(TOY).unwrap().data.features);
}

#[tokio::test]
async fn invalid_file_shows_the_error_and_queues_nothing() {
    let site = Site::start("").await;
    let (ada, before) = (site.sign_in("researcher/ada").await, site.job_count().await);
    // A scenario names its job file by a path. The portal must not read that file from the server's disk.
    let folder = tempfile::tempdir().unwrap();
    let on_server = folder.path().join("job.toml");
    let scenario = format!("job = '{}'\n", on_server.display());
    std::fs::write(on_server, TOY).unwrap();
    for (file, code, cause) in [
        (Vec::new(), 400, "no file was chosen"),
        (b"name = \"\xe4\"".to_vec(), 400, "line 1 is not UTF-8"),
        (format!("</textarea>{SCRIPT}").into_bytes(), 400, "&lt;/textarea&gt;&lt;script&gt;"),
        (TOY.replace("dataset =", "datset =").into_bytes(), 400, "datset"),
        (scenario.into_bytes(), 400, "missing field"),
        (vec![b'#'; MAX_JOB_BYTES + 1], 400, "at most 1 MiB"),
        (vec![b'#'; 10 * MAX_JOB_BYTES], 413, "at most 1 MiB"),
    ] {
        let page = site.upload(&ada, &file).await;
        assert!(status(&page) == code && page.contains(cause), "{cause}: {page}");
        assert!(!page.contains("/train/submit") && !page.contains("<script"), "{cause}: {page}");
    }
    assert_eq!(site.job_count().await, before);
}

#[tokio::test]
async fn a_submission_needs_a_permitted_role_and_the_csrf_token_of_its_session() {
    let site = Site::start("").await;
    let (ada, auditor) = (site.sign_in("researcher/ada").await, site.sign_in("auditor/joe").await);
    let (token, before) = (site.token(&auditor).await, site.job_count().await);
    let job = TOY.replace("made-up", "new");
    // The cases are: no CSRF token, another session's token, a role that may not submit, and no session.
    for (cookie, token, code) in
        [(&*ada, "", 403), (&ada, &token, 403), (&auditor, &token, 403), ("", "", 401)]
    {
        let fields = [("token", token.as_bytes()), ("job", job.as_bytes())];
        assert_eq!(status(&site.multipart("/train/submit", cookie, &fields).await), code);
    }
    assert_eq!(
        status(&site.post("/train/submit", &ada, "job=x").await),
        403,
        "a form that is not multipart must be refused"
    );
    assert_eq!(site.job_count().await, before);
}
