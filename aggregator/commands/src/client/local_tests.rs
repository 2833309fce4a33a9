//! Tests of a client on the aggregator's own machine, with and without a running service.

use std::os::unix::fs::PermissionsExt as _;
use std::time::Instant;

use tributary_control_plane::api::control::ControlService;
use tributary_control_plane::api::control::ServiceLocation;
use tributary_control_plane::api::local::ControlSocket;
use tributary_control_plane::api::long_poll;
use tributary_control_plane::data_dir::running::ServiceLock;
use tributary_job::WrittenJob;
use tributary_store::JobState;

use crate::client::Client;
use crate::init_data_dir;

const JOB: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");

#[tokio::test]
async fn local_client_works_with_and_without_a_running_service() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a");
    let dir = init_data_dir(&path).await;
    let spec = WrittenJob::from_toml(JOB).unwrap();
    // Submits a job. Returns whether the client sees a running service, and whether the reply notes that none runs.
    let submit = async || {
        let mut client = Client::open_local(dir.clone()).await.unwrap();
        let (job, notes) = client.submit(&spec, None).await.unwrap();
        assert_eq!(client.status(&job).await.unwrap().submitter, "local");
        (
            client.is_service_running().unwrap(),
            notes.iter().any(|note| note.code == "service_not_running"),
        )
    };
    assert_eq!(submit().await, (false, true));

    // `control` was created before the service lock was taken, so its replies note that no service is running. That
    // note therefore shows that a call went through the socket to `control`.
    let control = ControlService::standalone(&dir).await.unwrap();
    let _running = ServiceLock::acquire(&dir, "127.0.0.1:7443".parse().unwrap()).unwrap();
    assert_eq!(
        submit().await,
        (true, false),
        "without a control socket, the command opens the database itself"
    );
    assert!(matches!(control.location, ServiceLocation::NotRunning));
    for _ in ["first", "restart with a stale socket file"] {
        let serving = tokio::spawn(ControlSocket::bind(&dir).unwrap().serve(control.clone()));
        let socket = std::fs::metadata(path.join("control.sock")).unwrap();
        assert_eq!(socket.permissions().mode() & 0o777, 0o600);
        assert_eq!(submit().await, (true, true));
        serving.abort();
        assert!(serving.await.unwrap_err().is_cancelled());
        assert_eq!(submit().await, (true, false));
    }

    let audit_log = control.store.audit_log().await.unwrap();
    let actor_field = format!("\"by\":\"local/{}\"", tributary_process::describe_account());
    let submitted = audit_log.iter().filter(|line| line.contains("job-submitted"));
    assert_eq!(submitted.filter(|line| line.contains(&actor_field)).count(), 6);
}

#[tokio::test]
async fn a_status_call_can_wait_for_the_end_of_its_job() {
    let folder = tempfile::tempdir().unwrap();
    let dir = init_data_dir(&folder.path().join("a")).await;
    let mut client = Client::open_local(dir).await.unwrap();
    let (job, _) = client.submit(&WrittenJob::from_toml(JOB).unwrap(), None).await.unwrap();
    let asked_at = Instant::now();
    assert_eq!(client.await_status(&job).await.unwrap().state, JobState::Waiting);
    assert!(asked_at.elapsed() >= long_poll::MAX_WAIT);
    client.cancel(&job).await.unwrap();
    assert_eq!(client.await_status(&job).await.unwrap().state, JobState::Failed);
    let unknown = client.await_status("unknown").await.unwrap_err().to_string();
    assert_eq!(unknown, client.status("unknown").await.unwrap_err().to_string());
}
