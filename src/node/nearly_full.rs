//! The warning of a map that fills up. A small site has no alerts, so it must learn from the log
//! that writes will soon be refused.

const PAUSE_MS: u64 = 3_600_000;

/// Logs at once, and then at most once an hour.
#[derive(Default)]
pub struct NearlyFullWarning {
    /// The uptime before which no further line is logged.
    quiet_until_ms: u64,
}

impl NearlyFullWarning {
    /// `account` is that of [`describe_if_nearly_full`](crate::api::room::describe_if_nearly_full).
    pub fn log_if_due(&mut self, account: Option<String>, uptime_ms: u64) {
        if let Some(account) = account.filter(|_| self.admit_line(uptime_ms)) {
            log::warn!("the map is nearly full: {account}");
        }
    }

    fn admit_line(&mut self, uptime_ms: u64) -> bool {
        let is_due = uptime_ms >= self.quiet_until_ms;
        if is_due {
            self.quiet_until_ms = uptime_ms + PAUSE_MS;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nearly_full_map_is_logged_at_once_and_then_each_hour() {
        let mut warning = NearlyFullWarning::default();
        warning.log_if_due(None, 0);

        let seconds = 100..10_000;
        let logged = Vec::from_iter(seconds.filter(|second| warning.admit_line(second * 1000)));
        assert_eq!(logged, [100, 3_700, 7_300]);
    }
}
