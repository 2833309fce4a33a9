//! Tests of the limits on what the aggregator sends. `tests/tests/training/delivery/` tests whole deliveries.

use tributary_job::Job;
use tributary_wire::control::FileChunk;
use tributary_wire::delivery::{CERTIFICATE, MANIFEST};
use tributary_wire::limits::MAX_FILE_CHUNK_BYTES;

use super::download::{Failure, Receiver};
use crate::fixtures::{Federation, JOB};

fn chunk(path: &str, data: &[u8], total_bytes: Option<u64>) -> FileChunk {
    FileChunk { path: path.to_owned(), data: data.to_vec(), total_bytes }
}

/// Returns a receiver that has the job's manifest, and expects `more` further bytes.
fn after_manifest(job: &Job, more: u64) -> Receiver {
    let (mut receiver, manifest) = (Receiver::new(job.hash().0), job.text().as_bytes());
    receiver.push(chunk(MANIFEST, manifest, Some(manifest.len() as u64 + more))).unwrap();
    receiver
}

#[test]
fn only_a_whole_reply_yields_files() {
    let job = Federation::new(JOB).job;
    let receive = |announced| {
        let mut receiver = after_manifest(&job, announced);
        for (path, data) in [(CERTIFICATE, b"c"), ("model.sig", b"a"), ("model.sig", b"b")] {
            receiver.push(chunk(path, data, None)).unwrap();
        }
        receiver.finish()
    };
    let download = receive(3).unwrap();
    assert_eq!(Vec::from_iter(download.files), [("model.sig".to_owned(), b"ab".to_vec())]);
    assert_eq!((download.certificate, download.state), (b"c".to_vec(), None));
    assert!(matches!(receive(4), Err(Failure::Temporary(_))));
}

#[test]
fn reply_must_begin_with_the_accepted_manifest() {
    let job = Federation::new(JOB).job;
    let mut receiver = Receiver::new([7; 32]);
    let error = receiver.push(chunk("model.sig", b"", None)).unwrap_err().to_string();
    assert!(error.contains("does not begin with the manifest"), "{error}");
    receiver.push(chunk(MANIFEST, job.text().as_bytes(), None)).unwrap();
    let error = receiver.push(chunk("model.sig", b"", None)).unwrap_err().to_string();
    assert!(error.contains("not the one that this node accepted"), "{error}");
}

#[test]
fn paths_and_the_number_and_size_of_files_are_limited() {
    let job = Federation::new(JOB).job;
    let first_error = |chunks: &mut dyn Iterator<Item = FileChunk>| {
        let mut receiver = after_manifest(&job, 0);
        chunks.map(|chunk| receiver.push(chunk)).find_map(Result::err).unwrap().to_string()
    };
    let mut nested = [chunk("certified/node.toml", b"", None)].into_iter();
    assert!(first_error(&mut nested).contains("not a file of a release"));
    let mut many = (0..100).map(|number| chunk(&format!("file{number}"), b"", None));
    assert!(first_error(&mut many).contains("more than 64 files"));
    let zeros = vec![0; MAX_FILE_CHUNK_BYTES];
    let mut large = (0..300).map(|_| chunk("model.safetensors", &zeros, None));
    assert!(first_error(&mut large).contains("bytes that the job allows"));
}
