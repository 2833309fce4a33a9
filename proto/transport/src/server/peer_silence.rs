//! The server's limit on a peer's silence.
//!
//! A proxy may buffer a whole flow-control window of a download. The client then answers a ping only when it has received all of
//! that, and may send nothing meanwhile. A node needs no such allowance, because it sends heartbeats.

use std::time::Duration;

use tokio::time::Instant;
use tributary_wire::limits::MIN_BYTES_PER_SECOND;

use crate::client::WINDOW_BYTES;
use crate::silence::SilenceLimit;

pub(super) struct PeerSilence {
    limit: Duration,
    /// When the slowest supported link would have delivered the bytes sent so far. `None` if the peer gets no time for them.
    delivered_at: Option<Instant>,
}

impl PeerSilence {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, delivered_at: None }
    }

    /// Lets the peer be silent for as long as the bytes that it is sent may be on their way.
    pub(super) fn allow_for_downloads(&mut self) {
        self.delivered_at = Some(Instant::now());
    }
}

impl SilenceLimit for PeerSilence {
    fn limit(&self, last_received: Instant) -> Duration {
        let delivery = self.delivered_at.map(|at| at.saturating_duration_since(last_received));
        self.limit + delivery.unwrap_or_default()
    }

    fn shortest_limit(&self) -> Duration {
        self.limit
    }

    fn on_sent(&mut self, bytes: usize) {
        let time_for = |bytes: f64| Duration::from_secs_f64(bytes / MIN_BYTES_PER_SECOND as f64);
        if let Some(at) = &mut self.delivered_at {
            let now = Instant::now();
            *at = (now.max(*at) + time_for(bytes as f64)).min(now + time_for(WINDOW_BYTES.into()));
        }
    }

    fn on_timeout(&self, limit: Duration) -> String {
        format!("no data received for {limit:?}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_user_gets_time_for_a_download_and_at_most_for_one_window() {
        let (limit, start) = (Duration::from_secs(40), Instant::now());
        let (mut node, mut user) = (PeerSilence::new(limit), PeerSilence::new(limit));
        user.allow_for_downloads();
        node.on_sent(1_000_000);
        user.on_sent(1_000_000);
        assert_eq!(node.limit(start), limit);
        assert!(user.limit(start) >= limit + Duration::from_secs(80));
        user.on_sent(1 << 30);
        assert!(user.limit(Instant::now()) <= limit + Duration::from_secs(336));
    }
}
