//! Tests of the remote trainer, including peers that exit, hang or send invalid frames.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread;

use super::*;
use crate::batch::{Batch, Rows};
use crate::trainer::{Batches, Trainer, TrainerError};
use crate::{BuiltInTrainer, Compute};
use tributary_data::Assets;
use tributary_job::family;
use tributary_job::spec::ModelSpec;

/// A backend that executes calls with the pure-Rust built-in trainer.
struct BuiltInBackend(Assets);

impl Backend for BuiltInBackend {
    fn start(
        &mut self,
        _: &Compute,
        _: &Assets,
        _: &Confinement,
    ) -> Result<(String, String), String> {
        Ok(("a thread".into(), "no sandbox".into()))
    }

    fn make_trainer(&mut self, network: &Network) -> Result<Box<dyn Trainer>, TrainerError> {
        let Network { model, inputs, outputs, .. } = network;
        match model {
            ModelSpec::Encoder(model) => {
                crate::built_in::text_trainer(model, *inputs, *outputs, &self.0, NonZeroUsize::MIN)
            }
            _ => Ok(Box::new(BuiltInTrainer::new(model, *inputs, *outputs))),
        }
    }

    fn with_threads(&self, _: NonZeroUsize, work: &mut dyn FnMut()) {
        work();
    }
}

/// Returns a process pool whose only socket is served by `peer` in a thread. The startup handshake is skipped.
fn with_peer(peer: impl FnOnce(UnixStream) + Send + 'static) -> Arc<ProcessPool> {
    let (client_socket, server_socket) = UnixStream::pair().unwrap();
    thread::spawn(move || peer(server_socket));
    Arc::new(ProcessPool::connected(client_socket))
}

/// Returns a remote trainer with one output logit that fine-tunes adapters on an encoder stored in `assets`.
pub(crate) fn remote_text_trainer(
    model: &family::Encoder,
    context: usize,
    assets: &Assets,
) -> RemoteTrainer {
    let model = ModelSpec::Encoder(model.clone());
    RemoteTrainer::open(serve_in_thread(assets.clone()), &model, context, 1).unwrap()
}

fn serve_in_thread(assets: Assets) -> Arc<ProcessPool> {
    let (mut client_socket, server_socket) = UnixStream::pair().unwrap();
    thread::spawn(move || serve(server_socket, &mut BuiltInBackend(assets)));
    let version = call::VERSION;
    let start = call::Start {
        version,
        compute: Compute::default(),
        assets: None,
        confinement: Confinement::default(),
        gpu: 0,
    };
    frame::write(&mut client_socket, &start, &[]).unwrap();
    let started = frame::read::<call::StartReply>(&mut client_socket).unwrap();
    assert!(matches!(started, Some(call::StartReply::Ready { .. })));
    Arc::new(ProcessPool::connected(client_socket))
}

fn opened_answer() -> call::Answer {
    call::Answer::Opened {
        dimension: 2,
        outputs: 1,
        window_tokens: 0,
        ignores_positions: false,
        passes: Vec::new(),
    }
}

/// The same batch for several steps.
struct Repeated<'a>(Batch<'a>, std::ops::Range<u32>);

impl Batches for Repeated<'_> {
    fn max_rows(&self) -> usize {
        self.0.len()
    }

    fn next(&mut self) -> Result<Option<Batch<'_>>, TrainerError> {
        Ok(self.1.next().map(|_| self.0))
    }
}

/// The conformance suite covers the local trainer, and the remote one with the real trainer program.
#[test]
fn remote_trainer_returns_exactly_what_the_local_one_computes() {
    let model = ModelSpec::Mlp(family::Mlp { hidden: vec![5] });
    let numbers = |count: usize| (0..count).map(|index| (index as f32).sin()).collect::<Vec<_>>();
    let values = numbers(3 * 4);
    let rows = Rows::new(&values, 4).unwrap();
    let records = Batch::new(rows, &[0.0, 2.0, 1.0]).unwrap();
    let persons = Batch::with_units(rows, records.labels(), &[1, 2]).unwrap();
    let results = |trainer: &mut dyn Trainer| {
        let mut parameters = numbers(trainer.dimension());
        assert!(trainer.try_local_sgd(&mut parameters, 0.1, &mut Repeated(records, 0..3)).unwrap());
        (
            [records, persons]
                .map(|batch| trainer.clipped_gradient_sum(&parameters, &batch, 0.1).unwrap()),
            trainer.gradient_sum(&parameters, &records).unwrap(),
            trainer.predict(&parameters, rows).unwrap(),
            trainer.predict(&parameters[1..], rows).unwrap_err(),
        )
    };
    let mut remote = RemoteTrainer::open(serve_in_thread(Assets::none()), &model, 4, 3).unwrap();
    assert_eq!(results(&mut remote), results(&mut BuiltInTrainer::new(&model, 4, 3)));
}

#[test]
fn protocol_version_mismatch_is_reported() {
    let (mut client_socket, server_socket) = UnixStream::pair().unwrap();
    thread::spawn(move || serve(server_socket, &mut BuiltInBackend(Assets::none())));
    let start = call::Start {
        version: 999,
        compute: Compute::default(),
        assets: None,
        confinement: Confinement::default(),
        gpu: 0,
    };
    frame::write(&mut client_socket, &start, &[]).unwrap();
    let answer = frame::read::<call::StartReply>(&mut client_socket).unwrap();
    assert!(matches!(answer, Some(call::StartReply::Failed(why)) if why.contains("999")));
}

/// Responses are validated before use.
#[test]
fn impossible_sums_and_wrong_response_types_are_errors() {
    // Each case is a response header and its values. The cases are: too large a norm, a NaN, impossible counts, too few
    // values, too many values, and the wrong response type.
    let answers: [(call::Answer, Vec<f64>); 6] = [
        (call::Answer::Sum { length: 2, non_finite: 0, within: 1, zero: 0 }, vec![3.0, 0.2]),
        (call::Answer::Sum { length: 2, non_finite: 0, within: 1, zero: 0 }, vec![f64::NAN, 0.0]),
        (call::Answer::Sum { length: 2, non_finite: 0, within: 0, zero: 1 }, vec![0.0, 0.0]),
        (call::Answer::Sum { length: 1, non_finite: 0, within: 1, zero: 0 }, vec![0.5]),
        (call::Answer::Sum { length: usize::MAX, non_finite: 0, within: 1, zero: 0 }, vec![]),
        (call::Answer::Numbers { length: 0 }, vec![]),
    ];
    for (answer, numbers) in answers {
        let case = format!("{answer:?} {numbers:?}");
        let process = with_peer(move |mut stream| {
            let opened = opened_answer();
            let _: call::Call = frame::read(&mut stream).unwrap().unwrap();
            frame::write(&mut stream, &opened, &[]).unwrap();
            let call: call::Call = frame::read(&mut stream).unwrap().unwrap();
            let _: Vec<f32> =
                frame::read_numbers(&mut stream, call.parameters + call.values + call.labels)
                    .unwrap();
            frame::write(&mut stream, &answer, &[bytemuck::cast_slice(&numbers)]).unwrap();
        });
        let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
        let mut trainer = RemoteTrainer::open(process, &model, 1, 1).unwrap();
        let (values, labels) = ([1.0, 2.0, 3.0], [1.0, 0.0, 1.0]);
        let batch = Batch::new(Rows::new(&values, 1).unwrap(), &labels).unwrap();
        // With three privacy units and a clip norm of 1, the sum's norm cannot exceed 3.
        let sum = trainer.clipped_gradient_sum(&[0.0, 0.0], &batch, 1.0);
        assert!(matches!(sum, Err(TrainerError::Backend { .. })), "{case}: {sum:?}");
    }
}

#[test]
fn disconnect_or_invalid_frame_triggers_a_restart() {
    let peers: [fn(UnixStream); 2] =
        [drop, |mut stream| stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap()];
    for peer in peers {
        let process = with_peer(peer);
        let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
        let error = RemoteTrainer::open(process, &model, 1, 1).unwrap_err().to_string();
        // The client tries to restart the trainer program, whose path in this test does not exist. That path in the
        // error shows that a restart was attempted.
        assert!(error.contains("/no/such/program"), "{error}");
    }
}

/// Every frame resets the socket's timeout, so the number of progress frames per call must be limited.
#[test]
fn reports_of_progress_precede_an_answer_and_are_limited() {
    // The call that opens a trainer has no rows, so its frame limit is `MAX_LOADING_REPORTS`, which lies between the
    // two numbers of progress reports below.
    for (reports, is_accepted) in [(3, true), (100, false)] {
        let process = with_peer(move |mut stream| {
            let _: call::Call = frame::read(&mut stream).unwrap().unwrap();
            let opened = opened_answer();
            for answer in std::iter::repeat_n(call::Answer::Progress, reports).chain([opened]) {
                let _ = frame::write(&mut stream, &answer, &[]);
            }
        });
        let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
        assert_eq!(RemoteTrainer::open(process, &model, 1, 1).is_ok(), is_accepted);
    }
}
