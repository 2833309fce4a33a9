//! Encodes notifications as OpenTelemetry log records in OTLP/HTTP JSON (`ExportLogsServiceRequest`). The webhook
//! client sends them.

use serde_json::{Value, json};
use tributary_value::calendar::Moment;

use super::delivery::Report;
use super::notice::{Notification, Sender, entry_range};

/// The default path of a collector's log endpoint.
pub(super) const PATH: &str = "/v1/logs";

/// `SEVERITY_NUMBER_INFO`.
const INFO: u8 = 9;

/// Builds a request with one log record per notification. A log record's body is the signed audit log line if the
/// target receives the whole audit log (the attribute `tributary.kind` is then `record`), and the event's summary
/// otherwise.
pub(super) fn build_request(
    notices: &[Notification],
    is_whole_log: bool,
    sender: &Sender,
) -> Value {
    let attribute = |key: &str, text: &str| json!({ "key": key, "value": { "stringValue": text } });
    let record = |Notification { id, at, kind, text, line, .. }: &Notification| {
        let seconds = |at: Moment| at.days * 86_400 + i64::from(at.seconds.unwrap_or(0));
        let nanos = i128::from(Moment::parse(at).map_or(0, seconds).max(0)) * 1_000_000_000;
        let (kind, body) =
            if is_whole_log && !line.is_empty() { ("record", line) } else { (kind.as_str(), text) };
        json!({
            "timeUnixNano": nanos.to_string(),
            "severityNumber": INFO,
            "body": { "stringValue": body },
            "attributes": [attribute("log.record.uid", id), attribute("tributary.kind", kind)],
        })
    };
    let records: Vec<Value> = notices.iter().map(record).collect();
    let service =
        [attribute("service.name", sender.program), attribute("service.instance.id", &sender.name)];
    json!({ "resourceLogs": [{
        "resource": { "attributes": service },
        "scopeLogs": [{ "scope": { "name": "tributary" }, "logRecords": records }],
    }] })
}

/// Whether two notifications may share a request. A collector may refuse a whole request because one log record in it
/// is too old, so a request holds only records whose timestamps have the same date and hour.
pub(super) fn can_share_request(first: &Notification, second: &Notification) -> bool {
    let hour = .."YYYY-MM-DDThh".len();
    first.at.get(hour) == second.at.get(hour)
}

/// Adds the rejections or the warning in the `partialSuccess` field of an `ExportLogsServiceResponse` to `report`. OTLP
/// forbids sending the rejected records again.
pub(super) fn read_response(body: &str, notices: &[Notification], report: &mut Report) {
    // Protobuf's JSON allows a field's name in camel case or snake case, and a 64-bit number as a string.
    fn field<'a>(object: &'a Value, names: [&str; 2]) -> &'a Value {
        names.into_iter().find_map(|name| object.get(name)).unwrap_or(&Value::Null)
    }
    let response: Value = serde_json::from_str(body).unwrap_or_default();
    let partial = field(&response, ["partialSuccess", "partial_success"]);
    let rejected = field(partial, ["rejectedLogRecords", "rejected_log_records"]);
    let rejected = rejected.as_u64().or_else(|| rejected.as_str()?.parse().ok()).unwrap_or(0);
    let message = field(partial, ["errorMessage", "error_message"]).as_str().unwrap_or_default();
    if rejected > 0 {
        let (rejected, entries) = (rejected.min(notices.len() as u64), entry_range(notices));
        report.refuse(
            rejected,
            format!("partial success: the collector rejects {rejected} of {entries}: {message}"),
        );
    } else if !message.is_empty() {
        report
            .warnings
            .push(format!("the collector accepts all records with a warning: {message}"));
    }
}
