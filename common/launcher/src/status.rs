//! What `aggregator job status --json` says, as far as the demos and chaos read it.

use serde::Deserialize;

/// A job's status.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct JobStatus {
    /// Where the job stands.
    pub state: State,
    /// The hash by which agencies know it, hex; `None` before it begins.
    #[serde(default)]
    pub hash: Option<String>,
    /// Rounds done.
    #[serde(default)]
    pub round: u32,
    /// Rounds in all, that of the statistics included; 0 before the job has begun.
    #[serde(default)]
    pub rounds: u32,
    /// Attempt of the round at work, from 0.
    #[serde(default)]
    pub attempt: u32,
    /// Agencies whose vectors are in the last opened sum.
    #[serde(default)]
    pub survivors_last: Vec<String>,
    /// Agencies that somebody waits for.
    #[serde(default)]
    pub waiting_for: Vec<String>,
    /// Agencies that are not connected.
    #[serde(default)]
    pub missing: Vec<String>,
    /// Why the job failed, or what it waits for; else empty.
    #[serde(default)]
    pub reason: String,
}

/// Where a job stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// For agencies to connect or to approve.
    Waiting,
    /// Rounds run.
    Training,
    /// All rounds are done.
    Done,
    /// It stopped for a reason.
    Failed,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_every_state() {
        let text = r#"{"state":"training","round":7,"rounds":200,"attempt":1,
            "survivors_last":["ua","b6"],"reason":"","missing":["dl"],"something_new":1}"#;
        let status: JobStatus = serde_json::from_str(text).unwrap();
        assert_eq!((status.state, status.round, status.attempt), (State::Training, 7, 1));
        assert_eq!(status.survivors_last, ["ua", "b6"]);
        for (name, state) in
            [("waiting", State::Waiting), ("done", State::Done), ("failed", State::Failed)]
        {
            let status: JobStatus =
                serde_json::from_str(&format!(r#"{{"state":"{name}"}}"#)).unwrap();
            assert_eq!(status.state, state);
        }
        assert!(serde_json::from_str::<JobStatus>(r#"{"state":"dreaming"}"#).is_err());
    }
}
