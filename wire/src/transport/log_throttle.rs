//! Throttles log messages about persistent problems with peers, so that they are not logged on every attempt.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
const TRACKED_MAX: usize = 1024;

/// Allows a message about a peer once, and again after a minute if the problem persists.
#[derive(Default)]
pub struct LogThrottle {
    said: Mutex<HashMap<String, (String, Instant)>>,
}

impl LogThrottle {
    /// Whether the message `what` about `whom` should be logged now.
    pub fn is_news(&self, whom: &str, what: &str) -> bool {
        let mut said = self.said.lock();
        let now = Instant::now();
        if let Some((before, when)) = said.get(whom)
            && before == what
            && now.duration_since(*when) < REPEAT_INTERVAL
        {
            return false;
        }
        if said.len() >= TRACKED_MAX {
            said.clear();
        }
        said.insert(whom.to_owned(), (what.to_owned(), now));
        true
    }

    /// Forgets the last message about `whom`, whose problem is resolved.
    pub fn settle(&self, whom: &str) {
        self.said.lock().remove(whom);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_same_is_not_said_twice_in_a_minute() {
        let complaints = LogThrottle::default();
        assert!(complaints.is_news("n1", "expired"));
        assert!(!complaints.is_news("n1", "expired"));
        assert!(complaints.is_news("n2", "expired"));
        assert!(complaints.is_news("n1", "another name"));
        tokio::time::advance(REPEAT_INTERVAL).await;
        assert!(complaints.is_news("n1", "another name"));
        complaints.settle("n1");
        assert!(complaints.is_news("n1", "another name"));
    }
}
