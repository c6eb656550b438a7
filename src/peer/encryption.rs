//! The Noise session that encrypts a connection: a state machine without I/O.
//!
//! Both sides hold the gossip key, from which each session derives its own keys. The handshake
//! consists of the initiator's *call* and the responder's *answer*. Anybody can replay a recorded
//! call, so the responder trusts the initiator only after a third message, the *proof*.
//!
//! ```text
//! initiator:  New ──call──► Called ──────────────────► Open ──proof──►
//! responder:             Answering ──answer──► Unproven ─────────────► Open
//! ```
//!
//! A *payload* is encrypted into a *message*, and to *open* a message is to decrypt it. A *frame*
//! is a message on the wire, with its length prefix.
//!
//! All pods share one key, since any member may write anything anyway, and one Secret is easy to
//! rotate. Encryption is a layer of the connection, so the core does not see it.

use crate::node::{Key, Primitives};
use snow::params::{
    BaseChoice, CipherChoice, DHChoice, HandshakeChoice, HandshakeModifier, HandshakeModifierList,
    HandshakePattern, HashChoice, NoiseParams,
};
use snow::{Builder, HandshakeState, TransportState};
use std::io::{self, ErrorKind, Read};
use std::time::{Duration, Instant};

const PROTOCOL: &str = "Noise_NNpsk0_25519_ChaChaPoly_BLAKE2s";

/// Followed by the cluster's name, so that a handshake between two clusters fails.
const PROLOGUE: &str = "gossip-sidecar 1 ";

/// The longest message. It keeps the first byte of a frame below the letters, with which the lines
/// of the plain protocol begin.
pub const MAX_MESSAGE_BYTES: usize = 16 * 1024;
/// The shortest message: an authentication tag without a payload.
pub const MIN_MESSAGE_BYTES: usize = 16;
/// The length prefix of a frame.
pub const LENGTH_BYTES: usize = 2;
/// The longest frame: a length prefix and a message.
pub const MAX_FRAME_BYTES: usize = LENGTH_BYTES + MAX_MESSAGE_BYTES;
/// The longest payload that fits into any message, including those of the handshake.
pub const MAX_PAYLOAD_BYTES: usize = MAX_MESSAGE_BYTES - MIN_MESSAGE_BYTES - EPHEMERAL_KEY_BYTES;

/// The public key that precedes the payload in a call and in an answer.
const EPHEMERAL_KEY_BYTES: usize = 32;

/// A session expires at this age, or after this much traffic in both directions.
const MAX_SESSION_AGE: Duration = Duration::from_secs(3600);
const MAX_SESSION_BYTES: u64 = 1 << 30;

/// A message failed authentication or came out of turn. The session is unusable from then on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Broken;

/// One side of a session.
pub struct Session {
    state: SessionState,
    key: Key,
    began: Instant,
    /// The traffic in both directions.
    bytes: u64,
}

pub(super) enum SessionState {
    /// We are about to call.
    New(Box<HandshakeState>),
    /// We have called, and wait for the answer.
    Called(Box<HandshakeState>),
    /// We have read a call, which may be a replay.
    Answering(Box<HandshakeState>),
    /// We have answered, and wait for the proof.
    Unproven(Box<TransportState>),
    /// The handshake is complete.
    Open(Box<TransportState>),
    Broken,
}

impl Session {
    /// Starts a session as its initiator.
    pub fn initiate(key: &Key, cluster: &str) -> Result<Self, Broken> {
        let noise = handshake(key, &prologue(cluster), |builder| builder.build_initiator())?;
        Ok(Self::new(SessionState::New(noise), key))
    }

    /// Starts a session from a call that one of `keys` opens. Also returns the length of the
    /// call's payload.
    pub fn respond(
        keys: &[Key],
        cluster: &str,
        message: &[u8],
        payload: &mut [u8],
    ) -> Result<(Self, usize), Broken> {
        for key in keys {
            let mut noise =
                handshake(key, &prologue(cluster), |builder| builder.build_responder())?;
            if let Ok(length) = noise.read_message(message, payload) {
                return Ok((Self::new(SessionState::Answering(noise), key), length));
            }
        }
        Err(Broken)
    }

    fn new(state: SessionState, key: &Key) -> Self {
        Self { state, key: key.clone(), began: Instant::now(), bytes: 0 }
    }

    /// The gossip key that the session was opened with.
    pub fn key(&self) -> &Key {
        &self.key
    }

    pub(super) fn state(&self) -> &SessionState {
        &self.state
    }

    /// Whether the session has not expired, and its key is still among `keys`.
    pub(super) fn is_reusable(&self, keys: &[Key], now: Instant) -> bool {
        keys.contains(&self.key)
            && now < self.began + MAX_SESSION_AGE
            && self.bytes < MAX_SESSION_BYTES
    }

    /// Encrypts our next message into `frame`, and returns the length of the frame.
    pub fn encrypt(&mut self, payload: &[u8], frame: &mut [u8]) -> Result<usize, Broken> {
        use SessionState::{Answering, Called, New, Open, Unproven};

        let (prefix, message) = frame.split_first_chunk_mut().ok_or(Broken)?;

        let mut state = self.take_state();
        let written = match &mut state {
            New(noise) | Answering(noise) => noise.write_message(payload, message),
            Unproven(noise) | Open(noise) => noise.write_message(payload, message),
            Called(_) | SessionState::Broken => return Err(Broken),
        };
        let length = written.map_err(|_| Broken)?;
        *prefix = (length as u16).to_be_bytes();

        self.state = match state {
            New(noise) => Called(noise),
            Answering(noise) => Unproven(finish_handshake(*noise)?),
            unchanged => unchanged,
        };
        self.bytes += length as u64;
        Ok(LENGTH_BYTES + length)
    }

    /// Decrypts the peer's next message into `payload`, and returns the length of the payload.
    pub fn decrypt(&mut self, message: &[u8], payload: &mut [u8]) -> Result<usize, Broken> {
        use SessionState::{Answering, Called, New, Open, Unproven};

        let mut state = self.take_state();
        let read = match &mut state {
            Called(noise) => noise.read_message(message, payload),
            Unproven(noise) | Open(noise) => noise.read_message(message, payload),
            New(_) | Answering(_) | SessionState::Broken => return Err(Broken),
        };
        let length = read.map_err(|_| Broken)?;

        self.state = match state {
            Called(noise) => Open(finish_handshake(*noise)?),
            Unproven(noise) => Open(noise),
            unchanged => unchanged,
        };
        self.bytes += message.len() as u64;
        Ok(length)
    }

    /// Leaves the session broken, which it stays unless the caller succeeds and sets a new state.
    fn take_state(&mut self) -> SessionState {
        std::mem::replace(&mut self.state, SessionState::Broken)
    }
}

/// Decodes a length prefix; `None` if it is out of range.
pub fn message_length(bytes: [u8; LENGTH_BYTES]) -> Option<usize> {
    let length = usize::from(u16::from_be_bytes(bytes));
    (MIN_MESSAGE_BYTES..=MAX_MESSAGE_BYTES).contains(&length).then_some(length)
}

/// Reads the next frame into `frame`, and returns its message. `first_byte` is that of the frame,
/// if the caller has consumed it. A length out of range is [`ErrorKind::InvalidData`].
pub fn read_message<'a>(
    input: &mut impl Read,
    first_byte: Option<u8>,
    frame: &'a mut Vec<u8>,
) -> io::Result<&'a [u8]> {
    let mut prefix = [0; LENGTH_BYTES];
    let unread_prefix = match first_byte {
        Some(byte) => {
            prefix[0] = byte;
            &mut prefix[1..]
        }
        None => &mut prefix[..],
    };
    input.read_exact(unread_prefix).map_err(reword_end_of_file)?;
    let length = message_length(prefix).ok_or(ErrorKind::InvalidData)?;

    frame.resize(length.max(frame.len()), 0);
    input.read_exact(&mut frame[..length]).map_err(reword_end_of_file)?;
    Ok(&frame[..length])
}

/// Keeps the standard library's "failed to fill whole buffer" out of the log.
fn reword_end_of_file(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::UnexpectedEof { ErrorKind::UnexpectedEof.into() } else { error }
}

/// Whether a connection that begins with this byte is encrypted. A plain one begins with a letter.
pub fn begins_frame(byte: u8) -> bool {
    usize::from(byte) <= MAX_MESSAGE_BYTES >> 8
}

fn prologue(cluster: &str) -> Vec<u8> {
    [PROLOGUE, cluster].concat().into_bytes()
}

/// [`PROTOCOL`] spelled out, which keeps snow's parser out of the binary.
fn params() -> NoiseParams {
    let pattern = HandshakeChoice {
        pattern: HandshakePattern::NN,
        modifiers: HandshakeModifierList { list: vec![HandshakeModifier::Psk(0)] },
    };
    NoiseParams::new(
        PROTOCOL.to_owned(),
        BaseChoice::Noise,
        pattern,
        DHChoice::Curve25519,
        CipherChoice::ChaChaPoly,
        HashChoice::Blake2s,
    )
}

fn handshake(
    key: &Key,
    prologue: &[u8],
    build: impl FnOnce(Builder<'_>) -> Result<HandshakeState, snow::Error>,
) -> Result<Box<HandshakeState>, Broken> {
    Builder::with_resolver(params(), Box::new(Primitives))
        .prologue(prologue)
        .and_then(|builder| builder.psk(0, key.bytes()))
        .and_then(build)
        .map(Box::new)
        .map_err(|_| Broken)
}

fn finish_handshake(handshake: HandshakeState) -> Result<Box<TransportState>, Broken> {
    handshake.into_transport_mode().map(Box::new).map_err(|_| Broken)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes from hex digits.
    fn hex(text: &str) -> Vec<u8> {
        let digits = |start: usize| u8::from_str_radix(&text[start..start + 2], 16).unwrap();
        (0..text.len()).step_by(2).map(digits).collect()
    }

    /// The ephemeral keys of both sides in a test vector of cacophony, a Noise library in Haskell.
    const EPHEMERALS: [[u8; 32]; 2] = [
        *b"\x89\x3e\x28\xb9\xdc\x6c\xa8\xd6\x11\xab\x66\x47\x54\xb8\xce\xb7\xba\xc5\x11\x73\x49\xa4\x43\x9a\x6b\x05\x69\xda\x97\x7c\x46\x4a",
        *b"\xbb\xdb\x4c\xdb\xd3\x09\xf1\xa1\xf2\xe1\x45\x69\x67\xfe\x28\x8c\xad\xd6\xf7\x12\xd6\x5d\xc7\xb7\x79\x3d\x5e\x63\xda\x6b\x37\x5b",
    ];

    /// Each message's payload and ciphertext; the two sides alternate.
    const MESSAGES: [(&str, &str); 6] = [
        (
            "4c756477696720766f6e204d69736573",
            "ca35def5ae56cec33dc2036731ab14896bc4c75dbb07a61f879f8e3afa4c7944fda936bec35a8adfdff198386f7d5475880897edaaf7495314c99095a2e4d66a",
        ),
        (
            "4d757272617920526f746862617264",
            "95ebc60d2b1fa672c1f46a8aa265ef51bfe38e7ccb39ec5be34069f1448088434cd2a371993ba41ea11448024fca32766b169183c9e691a7a433279da7e729",
        ),
        ("462e20412e20486179656b", "bc44da303ae0beb08075fc4eb4e58235c67c2d1f53a4f2fff0bca7"),
        ("4361726c204d656e676572", "416d1af83e9fa6966ce4e871156b131aa9bd7e9a1d6f8794f4872a"),
        (
            "4a65616e2d426170746973746520536179",
            "8a7d81b77bcc6c072f2b807da066efba6b5fab9edf71a7faceb2c8454b0cfef608",
        ),
        (
            "457567656e2042f6686d20766f6e2042617765726b",
            "1e2ee010f72894824a25a867664ff298f2548a145dc4e9d27b1cad83f32fa7c54d69dc3279",
        ),
    ];

    #[test]
    fn the_test_vectors_of_another_implementation_pass() {
        // "This is my Austrian perspective!"
        let key = Key::from_base64("VGhpcyBpcyBteSBBdXN0cmlhbiBwZXJzcGVjdGl2ZSE=").unwrap();
        let prologue = b"John Galt";
        let initiator = handshake(&key, prologue, |builder| {
            builder.fixed_ephemeral_key_for_testing_only(&EPHEMERALS[0]).build_initiator()
        });
        let responder = handshake(&key, prologue, |builder| {
            builder.fixed_ephemeral_key_for_testing_only(&EPHEMERALS[1]).build_responder()
        });

        // `Session::respond` takes no fixed key, so the responder reads the call here.
        let mut responder = responder.unwrap();
        let mut call = [0; 16];
        responder.read_message(&hex(MESSAGES[0].1), &mut call).unwrap();
        assert_eq!(call[..], hex(MESSAGES[0].0));

        let states = [SessionState::New(initiator.unwrap()), SessionState::Answering(responder)];
        let mut sides = states.map(|state| Session::new(state, &key));

        for (index, (payload, ciphertext)) in MESSAGES.into_iter().enumerate() {
            let payload = hex(payload);
            let ciphertext = hex(ciphertext);
            let sender = index % 2;
            let receiver = 1 - sender;

            let mut frame = [0; MAX_FRAME_BYTES];
            let length = sides[sender].encrypt(&payload, &mut frame).unwrap();
            assert_eq!(frame[LENGTH_BYTES..length], ciphertext, "message {index}");
            assert_eq!(
                message_length([frame[0], frame[1]]),
                Some(ciphertext.len()),
                "message {index}"
            );

            if index > 0 {
                let mut decrypted = [0; MAX_FRAME_BYTES];
                let length = sides[receiver].decrypt(&ciphertext, &mut decrypted).unwrap();
                assert_eq!(decrypted[..length], payload, "message {index}");
            }
        }
    }

    fn key(byte: u8) -> Key {
        let digit = char::from(b'A' + byte);
        Key::from_base64(&format!("{}A=", digit.to_string().repeat(42))).unwrap()
    }

    fn encrypt(session: &mut Session, payload: &[u8]) -> Vec<u8> {
        let mut frame = vec![0; MAX_FRAME_BYTES];
        let length = session.encrypt(payload, &mut frame).unwrap();
        frame[LENGTH_BYTES..length].to_vec()
    }

    fn decrypt(session: &mut Session, message: &[u8]) -> Result<Vec<u8>, Broken> {
        let mut payload = vec![0; MAX_MESSAGE_BYTES];
        let length = session.decrypt(message, &mut payload)?;
        Ok(payload[..length].to_vec())
    }

    fn respond(keys: &[Key], cluster: &str, call: &[u8]) -> Result<(Session, Vec<u8>), Broken> {
        let mut payload = vec![0; MAX_MESSAGE_BYTES];
        let (session, length) = Session::respond(keys, cluster, call, &mut payload)?;
        Ok((session, payload[..length].to_vec()))
    }

    /// Both sides of a session, after the handshake.
    fn pair() -> (Session, Session) {
        let mut initiator = Session::initiate(&key(1), "blue").unwrap();
        let call = encrypt(&mut initiator, b"hello");
        let (mut responder, _) = respond(&[key(1)], "blue", &call).unwrap();

        let answer = encrypt(&mut responder, b"");
        assert_eq!(decrypt(&mut initiator, &answer).unwrap(), b"");
        (initiator, responder)
    }

    #[test]
    fn a_session_expires_after_an_hour_a_gibibyte_or_with_its_key() {
        let (mut session, _) = pair();
        let began = session.began;
        let later = began + MAX_SESSION_AGE;
        let keys = [key(2), key(1)];

        assert!(session.is_reusable(&keys, later - Duration::from_nanos(1)));
        assert!(!session.is_reusable(&keys, later));
        assert!(!session.is_reusable(&keys[..1], began));

        session.bytes = MAX_SESSION_BYTES - 1;
        assert!(session.is_reusable(&keys, began));
        encrypt(&mut session, b"");
        assert!(!session.is_reusable(&keys, began));
    }

    #[test]
    fn the_parameters_match_the_protocol_name() {
        let named: NoiseParams = PROTOCOL.parse().unwrap();
        assert_eq!(params(), named);
    }

    #[test]
    fn a_call_opens_with_any_of_the_keys_and_for_its_own_cluster_alone() {
        let mut initiator = Session::initiate(&key(1), "blue").unwrap();
        let call = encrypt(&mut initiator, b"hello");

        for keys in [vec![key(1)], vec![key(2), key(1)], vec![key(3), key(2), key(1)]] {
            let (session, payload) = respond(&keys, "blue", &call).unwrap();
            assert_eq!(session.key(), &key(1));
            assert_eq!(payload, b"hello");
            assert!(respond(&keys, "green", &call).is_err());
        }

        assert!(respond(&[key(2), key(3)], "blue", &call).is_err());
        assert!(respond(&[], "blue", &call).is_err());

        // A call that is reflected to its sender does not pass for the answer.
        assert_eq!(decrypt(&mut initiator, &call), Err(Broken));
    }

    #[test]
    fn a_call_that_is_altered_or_cut_short_is_rejected() {
        let mut initiator = Session::initiate(&key(1), "blue").unwrap();
        let call = encrypt(&mut initiator, b"hello");

        // This includes the highest bit of the public key: the curve ignores it, but it is hashed.
        for bit in 0..8 * call.len() {
            let mut bad = call.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(respond(&[key(1)], "blue", &bad).is_err(), "bit {bit}");
        }

        for length in 0..call.len() {
            assert!(respond(&[key(1)], "blue", &call[..length]).is_err(), "{length} bytes");
        }
    }

    #[test]
    fn an_altered_message_breaks_the_session() {
        let message_bytes = b"one".len() + MIN_MESSAGE_BYTES;
        for bit in (0..8 * message_bytes).step_by(5) {
            let (mut initiator, mut responder) = pair();
            let good = encrypt(&mut initiator, b"one");
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);

            assert_eq!(decrypt(&mut responder, &bad), Err(Broken), "bit {bit}");
            assert_eq!(decrypt(&mut responder, &good), Err(Broken), "the session stays broken");
        }
    }

    #[test]
    fn a_message_cannot_be_repeated_left_out_or_reflected() {
        let (mut initiator, mut responder) = pair();
        let message = encrypt(&mut initiator, b"one");
        assert_eq!(decrypt(&mut responder, &message).unwrap(), b"one");
        assert_eq!(decrypt(&mut responder, &message), Err(Broken), "repeated");

        let (mut initiator, mut responder) = pair();
        let messages = [b"one", b"two"].map(|payload| encrypt(&mut initiator, payload));
        assert_eq!(decrypt(&mut responder, &messages[1]), Err(Broken), "out of order");

        // Each direction has a key of its own.
        assert_eq!(decrypt(&mut initiator, &messages[0]), Err(Broken), "reflected");
    }

    #[test]
    fn an_answer_does_not_fit_another_call() {
        let mut caller = Session::initiate(&key(1), "blue").unwrap();
        let mut other = Session::initiate(&key(1), "blue").unwrap();
        let call = encrypt(&mut caller, b"");
        let _ = encrypt(&mut other, b"");
        let (mut responder, _) = respond(&[key(1)], "blue", &call).unwrap();
        let answer = encrypt(&mut responder, b"");

        assert_eq!(decrypt(&mut other, &answer), Err(Broken));
        assert!(decrypt(&mut caller, &answer).is_ok());

        // A replayed call is answered, but the replayed proof does not fit that answer.
        let proof = encrypt(&mut caller, b"");
        let (mut replayed_to, _) = respond(&[key(1)], "blue", &call).unwrap();
        let _ = encrypt(&mut replayed_to, b"");
        assert_eq!(decrypt(&mut replayed_to, &proof), Err(Broken));
        assert!(decrypt(&mut responder, &proof).is_ok());
    }

    #[test]
    fn messages_have_a_greatest_length_and_do_not_begin_as_lines_do() {
        let (mut initiator, mut responder) = pair();
        let payload = vec![7; MAX_PAYLOAD_BYTES];
        let message = encrypt(&mut initiator, &payload);
        assert_eq!(decrypt(&mut responder, &message).unwrap(), payload);

        let mut frame = vec![0; MAX_FRAME_BYTES];
        let longest = MAX_MESSAGE_BYTES - MIN_MESSAGE_BYTES;
        assert_eq!(initiator.encrypt(&vec![7; longest], &mut frame), Ok(MAX_FRAME_BYTES));
        assert_eq!(initiator.encrypt(&vec![7; longest + 1], &mut frame), Err(Broken));

        let length = |length: usize| message_length((length as u16).to_be_bytes());
        assert_eq!(length(MIN_MESSAGE_BYTES - 1), None);
        assert_eq!(length(MIN_MESSAGE_BYTES), Some(MIN_MESSAGE_BYTES));
        assert_eq!(length(MAX_MESSAGE_BYTES), Some(MAX_MESSAGE_BYTES));
        assert_eq!(length(MAX_MESSAGE_BYTES + 1), None);

        assert!(begins_frame((MAX_MESSAGE_BYTES >> 8) as u8));
        assert!((b'A'..=u8::MAX).all(|byte| !begins_frame(byte)));
    }
}
