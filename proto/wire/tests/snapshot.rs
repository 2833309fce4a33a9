//! A snapshot of the encoded bytes of each frame type. A change to these bytes breaks every deployed peer, so either
//! raise `PROTOCOL_VERSION` or revert the change.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use crate::common;

use std::fmt::Write;

use tributary_wire::session::{FromNode, ToNode};

#[test]
fn bytes_of_every_frame() {
    let mut table = String::new();
    for (name, frame) in common::node_frames() {
        let bytes = frame.clone().encode();
        assert_eq!(FromNode::decode(&bytes), Ok(frame));
        writeln!(table, "node {name}: {}", hex::encode(bytes)).unwrap();
    }
    for (name, frame) in common::server_frames() {
        let bytes = frame.clone().encode();
        assert_eq!(ToNode::decode(&bytes), Ok(frame));
        writeln!(table, "server {name}: {}", hex::encode(bytes)).unwrap();
    }
    insta::assert_snapshot!("frames_v1", table);
}
