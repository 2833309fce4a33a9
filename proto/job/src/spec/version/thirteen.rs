//! The job features (capabilities, not input columns) that need manifest version 13. Each is an entry of [`ALL`].

use crate::spec::{BoundsFrom, ModelSpec, TextSpec};

use super::feature::Feature;
use crate::family::trees::Method;

/// Every feature that version 13 introduced.
pub(super) static ALL: &[Feature] = &[
    Feature {
        is_used_by: |spec| spec.analysis().is_some(),
        field: "query.analysis",
        name: "statistical analyses",
        outdated_message: "the installed version answers only SQL queries",
    },
    Feature {
        is_used_by: |spec| {
            spec.model.family().forest().is_some_and(|trees| trees.method != Method::Random)
        },
        field: "model.method",
        name: "greedy or centred trees",
        outdated_message: "the installed version supports only trees with random splits; set model.method = \"random\" to continue without an update",
    },
    Feature {
        is_used_by: |spec| spec.query.as_ref().is_some_and(|query| query.has_weighted_figures()),
        field: "query.answer",
        name: "weighted sums and means",
        outdated_message: "the installed version supports neither SUM(w * x) nor WEIGHTED_AVG",
    },
    Feature {
        is_used_by: |spec| spec.training.calibration_rounds > 0,
        field: "training.calibration_rounds",
        name: "calibration rounds",
        outdated_message: "the installed version cannot recalibrate a model; set training.calibration_rounds = 0 to continue without an update",
    },
    Feature {
        is_used_by: |spec| spec.data.bounds_from == BoundsFrom::Table,
        field: "data.bounds_from",
        name: "bounds that were read from a table",
        outdated_message: "the installed version cannot warn of bounds that were read from a table; enter public \
            bounds and values, and delete data.bounds_from, to continue without an update",
    },
    Feature {
        is_used_by: |spec| spec.data.text.as_ref().is_some_and(|text| text.conversation.is_some()),
        field: "data.text.conversation",
        name: "conversations",
        outdated_message: "the installed version cannot read conversations",
    },
    Feature {
        is_used_by: |spec| spec.data.text.as_ref().is_some_and(TextSpec::has_own_separator),
        field: "data.text.end",
        name: "a custom end-of-text token",
        outdated_message: "the installed version would end texts with a different token than the base model expects; delete \
         data.text.end to continue without an update",
    },
    Feature {
        is_used_by: |spec| matches!(spec.model, ModelSpec::Transformers(_)),
        field: "model.family",
        name: "models for the transformers trainer",
        outdated_message: "the installed version has no transformers trainer",
    },
    Feature {
        is_used_by: |spec| matches!(&spec.model, ModelSpec::Pretrained(model) if model.has_long_texts(&spec.data)),
        field: "data.text.context",
        name: "a context of this length with a vocabulary of this size",
        outdated_message: "the installed version refuses a context of this length with this base model; lower data.text.context to \
         continue without an update",
    },
];
