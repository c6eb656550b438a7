//! The types of the two settings that no standard type can hold.

/// One item of `SERVICE_DNS_NAME`: where to look for peers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Host {
    /// A DNS name or an IP address.
    pub name: String,
    pub port: u16,
}

/// `GOSSIP_KEY_MODE`: which connections between peers are encrypted, given a key file.
///
/// Each mode works together with the next, so a running cluster can switch one step at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum KeyMode {
    /// Outgoing connections are plain. Incoming ones may be plain or encrypted.
    Accept,
    /// Outgoing connections are encrypted. Incoming ones may be plain or encrypted.
    Send,
    /// All connections are encrypted. Plain ones are refused.
    Require,
}

impl KeyMode {
    /// The mode as it is written in the settings and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Send => "send",
            Self::Require => "require",
        }
    }
}
