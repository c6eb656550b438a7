//! Why an exchange with a peer has failed.

use crate::core::gossip::FailureKind;
use crate::core::wire::Refusal;
use std::fmt;
use std::io::{self, ErrorKind};

#[derive(Debug)]
pub enum ExchangeError {
    /// One side has refused the other.
    Refused(Refusal),
    /// The peer violated the protocol; holds what was expected.
    Grammar(&'static str),
    Encryption(EncryptionFailure),
    Io(io::Error),
    /// The peer closed the connection without sending a byte, as TCP probes do.
    Closed,
}

impl ExchangeError {
    /// Whether the two sides do not understand each other.
    pub fn is_incompatible(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.is_incompatible(),
            Self::Grammar(_)
            | Self::Encryption(EncryptionFailure::Plain | EncryptionFailure::Refused) => true,
            _ => false,
        }
    }

    pub fn kind(&self) -> FailureKind {
        match self {
            Self::Refused(refusal) => FailureKind::of(*refusal),
            Self::Grammar(_) | Self::Encryption(_) => FailureKind::Refused,
            Self::Io(_) | Self::Closed => FailureKind::NoAnswer,
        }
    }

    /// Whether the peer closed the connection without a refusal.
    pub fn is_closed(&self) -> bool {
        use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        match self {
            Self::Closed => true,
            Self::Io(error) => matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof),
            _ => false,
        }
    }

    pub fn is_timeout(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == ErrorKind::TimedOut)
    }
}

impl fmt::Display for ExchangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(refusal) => write!(f, "refused: {refusal}"),
            Self::Grammar(expected) => write!(f, "not the gossip protocol: expected {expected}"),
            Self::Encryption(failure) => write!(f, "refused: {failure}"),
            Self::Io(error) => write!(f, "failed: {error}"),
            Self::Closed => f.write_str("closed before the first byte"),
        }
    }
}

/// A connection implements `Read` and `Write`, so its own failures arrive wrapped in an I/O error.
impl From<io::Error> for ExchangeError {
    fn from(error: io::Error) -> Self {
        match error.downcast::<EncryptionFailure>() {
            Ok(failure) => Self::Encryption(failure),
            Err(error) => match error.downcast::<Refusal>() {
                Ok(refusal) => Self::Refused(refusal),
                Err(error) => Self::Io(error),
            },
        }
    }
}

/// What has gone wrong with the encryption of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EncryptionFailure {
    /// The caller does not encrypt, though it must.
    Plain,
    /// None of our keys decrypts the caller's first message.
    Key,
    /// The caller has not completed the handshake.
    Unproven,
    /// A message has failed authentication.
    Message,
    /// The responder could not decrypt our first message.
    Refused,
}

impl fmt::Display for EncryptionFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plain => "it is not encrypted, but GOSSIP_KEY_MODE requires encryption",
            Self::Key => "it is encrypted with none of our keys, or for another cluster",
            Self::Unproven => "the handshake was not completed, so it may be a replay",
            Self::Message => "a message was altered, repeated or dropped in transit",
            Self::Refused => {
                "the peer does not accept our key: the peer's GOSSIP_KEY_FILE lacks it, or \
                 CLUSTER differs"
            }
        })
    }
}

impl std::error::Error for EncryptionFailure {}

impl From<EncryptionFailure> for io::Error {
    fn from(failure: EncryptionFailure) -> Self {
        Self::other(failure)
    }
}
