//! Tests of downloads from a mock of the Hugging Face Hub: file selection, verification and cleanup after failures.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::collections::HashMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use tributary_hub_client::Client;

const COMMIT: &str = "0123456789012345678901234567890123456789";

/// Starts a mock that serves these (name, content) files for the model `a/b`, one request at a time. Returns its URL.
fn hub(files: &[(&str, &str)]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let model_info = format!(r#"{{"sha": "{COMMIT}", "cardData": {{"license": "mit"}}}}"#);
    let mut bodies_by_path =
        HashMap::from([("/api/models/a/b/revision/main".to_owned(), model_info)]);
    let path = |name: &&str| format!("/a/b/resolve/{COMMIT}/{name}");
    bodies_by_path.extend(files.iter().map(|(name, text)| (path(name), (*text).to_owned())));
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
            let request_line = lines.next().unwrap().unwrap();
            lines.by_ref().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
            let found = request_line.split(' ').nth(1).and_then(|path| bodies_by_path.get(path));
            let (status, text) = found.map_or(("404 Not Found", ""), |text| ("200 OK", text));
            let length = text.len();
            write!(
                stream,
                "HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{text}"
            )
            .unwrap();
        }
    });
    address
}

fn no_check(_: &serde_json::Value) -> Result<(), String> {
    Ok(())
}

#[test]
fn sharded_model_downloads_with_commit_and_licence() {
    let index = r#"{"weight_map": {"x": "m-1.safetensors", "y": "m-2.safetensors"}}"#;
    let files = [
        ("config.json", "{}"),
        ("tokenizer.json", "{}"),
        ("model.safetensors.index.json", index),
        ("m-1.safetensors", "one"),
        ("m-2.safetensors", "two"),
        ("LICENSE.txt", "terms"),
        ("tokenizer.model", "pieces"),
        ("1_Pooling/config.json", "{}"),
    ];
    let store = tempfile::tempdir().unwrap();
    let client = Client::new(hub(&files), None).unwrap();
    let model = client.download(("a/b", None), store.path(), &no_check, &mut |_| ()).unwrap();
    assert_eq!((model.revision.as_deref(), model.licence.as_deref()), (Some(COMMIT), Some("mit")));
    assert_eq!(
        tributary_hub_client::list_weight_files(&model.folder).unwrap(),
        ["m-1.safetensors", "m-2.safetensors"]
    );
    assert_eq!(
        std::fs::read_dir(&model.folder).unwrap().count(),
        files.len() + 1,
        "the model's files plus the download record"
    );
}

/// A configuration file's size is unknown before it is downloaded, so the limit must be enforced during the download.
#[test]
fn oversized_config_is_rejected_and_deleted() {
    // One byte more than `MAX_CONFIG_BYTES`.
    let oversized = " ".repeat((64 << 20) + 1);
    let store = tempfile::tempdir().unwrap();
    let client = Client::new(hub(&[("config.json", &oversized)]), None).unwrap();
    let error = client.download(("a/b", None), store.path(), &no_check, &mut |_| ()).unwrap_err();
    assert!(error.to_string().contains("longer than"), "{error}");
    let folder = store.path().join("a--b").join(COMMIT);
    assert_eq!(std::fs::read_dir(folder).unwrap().count(), 0);
}

#[test]
fn last_download_is_used_when_the_hub_is_unreachable() {
    let files = [("config.json", "{}"), ("tokenizer.json", "{}"), ("model.safetensors", "x")];
    let store = tempfile::tempdir().unwrap();
    let download = |endpoint: String| {
        let client = Client::new(endpoint, None).unwrap();
        client.download(("a/b", None), store.path(), &no_check, &mut |_| ())
    };
    // An address whose listener has been closed.
    let closed_endpoint = || {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        format!("http://{}", listener.local_addr().unwrap())
    };
    assert!(download(closed_endpoint()).is_err());
    let fetched = download(hub(&files)).unwrap();
    assert_eq!(download(closed_endpoint()).unwrap(), fetched);
}

#[test]
fn weights_are_not_downloaded_if_the_config_is_rejected() {
    let files = [("config.json", r#"{"model_type": "other"}"#), ("model.safetensors", "x")];
    let store = tempfile::tempdir().unwrap();
    let client = Client::new(hub(&files), None).unwrap();
    let refuse = |config: &serde_json::Value| Err(format!("is {}", config["model_type"]));
    let error =
        client.download(("a/b", None), store.path(), &refuse, &mut |_| ()).unwrap_err().to_string();
    assert!(error.contains("config.json") && error.contains("is \"other\""), "{error}");
    let folder = store.path().join("a--b").join(COMMIT);
    assert!(folder.join("config.json").is_file() && !folder.join("model.safetensors").exists());
}

#[test]
fn file_with_wrong_hash_or_length_is_not_kept() {
    let store = tempfile::tempdir().unwrap();
    let client = Client::new(hub(&[("w", "abc")]), None).unwrap();
    let sha256_of_abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let to = store.path().join("w");
    let fetch = |name, length_and_hash| {
        client.fetch(("a/b", COMMIT, name), &to, length_and_hash, &mut |_| ())
    };
    for (length_and_hash, expected_text) in
        [((3, "00"), "was expected"), ((2, sha256_of_abc), "longer")]
    {
        let error = fetch("w", Some(length_and_hash)).unwrap_err().to_string();
        assert!(error.contains(expected_text), "{error}");
        assert_eq!(std::fs::read_dir(store.path()).unwrap().count(), 0);
    }
    let missing = fetch("v", None).unwrap_err().to_string();
    assert!(missing.contains("404") && missing.contains("name"), "{missing}");
    fetch("w", Some((3, sha256_of_abc))).unwrap();
    assert_eq!(std::fs::read_to_string(&to).unwrap(), "abc");
}

#[test]
fn a_missing_file_leaves_the_subfolder_of_another_download_alone() {
    let files = [("config.json", "{}"), ("tokenizer.json", "{}"), ("model.safetensors", "x")];
    let store = tempfile::tempdir().unwrap();
    let subfolder = store.path().join("a--b").join(COMMIT).join("1_Pooling");
    std::fs::create_dir_all(&subfolder).unwrap();
    let client = Client::new(hub(&files), None).unwrap();
    client.download(("a/b", None), store.path(), &no_check, &mut |_| ()).unwrap();
    assert!(subfolder.is_dir());
}

#[test]
fn simultaneous_downloads_into_an_empty_store_all_succeed() {
    let files = [
        ("config.json", "{}"),
        ("tokenizer.json", "{}"),
        ("model.safetensors", "x"),
        ("1_Pooling/config.json", "{}"),
    ];
    for files in [&files[..3], &files[..]] {
        let (endpoint, store) = (hub(files), tempfile::tempdir().unwrap());
        let download = || {
            let client = Client::new(endpoint.clone(), None).unwrap();
            client.download(("a/b", None), store.path(), &no_check, &mut |_| ()).unwrap();
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(download);
            }
        });
        let folder = store.path().join("a--b").join(COMMIT);
        for (name, text) in files {
            assert_eq!(std::fs::read_to_string(folder.join(name)).unwrap(), *text);
        }
        assert_eq!(std::fs::read_dir(folder).unwrap().count(), files.len() + 1);
    }
}
