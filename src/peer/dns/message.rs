//! Encodes and decodes the parts of DNS messages (RFC 1035) that a look-up of addresses needs.
//!
//! A message consists of a header, the question, and records. Its numbers are 16-bit *words*. Names
//! are handled in wire format, uncompressed and in lower case: each label is preceded by its
//! length, and an empty label ends the name.

use std::net::IpAddr;

// Types and the class of records.
pub const A: u16 = 1;
pub const AAAA: u16 = 28;
const CNAME: u16 = 5;
const OPT: u16 = 41;
const CLASS_IN: u16 = 1;

// The flags in the header.
const RESPONSE: u16 = 0x8000;
const AUTHORITATIVE: u16 = 0x400;
const TRUNCATED: u16 = 0x200;
const RECURSION_DESIRED: u16 = 0x100;
const RECURSION_AVAILABLE: u16 = 0x80;
const RESPONSE_CODE: u16 = 0xf;

// Response codes.
const NO_ERROR: u16 = 0;
const FORMAT_ERROR: u16 = 1;
const NO_SUCH_NAME: u16 = 3;
const NOT_IMPLEMENTED: u16 = 4;
const REFUSED: u16 = 5;

const HEADER_BYTES: usize = 12;
/// The type and the class, which follow the name of a question.
const QUESTION_FIELDS_BYTES: usize = 4;
/// The type, the class, the TTL and the length of the data, which follow the name of a record.
const RECORD_FIELDS_BYTES: usize = 10;
const MAX_LABEL_BYTES: usize = 63;
const MAX_NAME_BYTES: usize = 255;

/// In place of a label's length, a byte from this value on begins a pointer: a word that holds the
/// offset at which the name continues.
const POINTER_TAG: usize = 0xc0;
const POINTER_OFFSET: u16 = 0x3fff;
const POINTER_BYTES: usize = 2;

const ROOT_NAME: &[u8] = &[0];

/// The longest chain of CNAMEs that is followed.
pub const MAX_ALIASES: usize = 8;

/// The UDP payload that EDNS0 offers: it crosses every IPv6 path without fragments.
const EDNS_BYTES: u16 = 1232;

/// A question for the addresses of one family.
pub struct DnsQuestion<'a> {
    pub id: u16,
    pub name: &'a [u8],
    /// [`A`] or [`AAAA`].
    pub kind: u16,
}

/// Whether a query offers to take a UDP reply of more than 512 bytes (EDNS0, RFC 6891).
#[derive(Clone, Copy, PartialEq)]
pub enum Edns {
    Offered,
    Omitted,
}

/// A nameserver's reply to a question.
#[derive(Clone, PartialEq, Debug)]
pub enum DnsReply {
    /// All addresses; empty for NXDOMAIN and for a name without any.
    Complete(Vec<IpAddr>),
    Truncated(Vec<IpAddr>),
    /// A CNAME without the addresses of its target.
    Alias(Vec<u8>),
    /// FORMERR or NOTIMP, which is how servers without EDNS0 react to it.
    Unsupported,
    Failed(&'static str),
    /// No reply has come.
    Missing,
}

impl DnsReply {
    pub fn addresses(&self) -> Option<&[IpAddr]> {
        match self {
            Self::Complete(addresses) | Self::Truncated(addresses) => Some(addresses),
            _ => None,
        }
    }

    pub fn calls_for_retry(&self) -> bool {
        matches!(self, Self::Missing | Self::Unsupported)
    }
}

/// What the records of a reply say about one name.
#[derive(Default)]
struct Answers {
    addresses: Vec<IpAddr>,
    alias: Option<Vec<u8>>,
    /// The message ends before its last record. Some forwarders do not set the flag for that.
    is_cut_short: bool,
}

impl DnsQuestion<'_> {
    pub fn to_query(&self, edns: Edns) -> Vec<u8> {
        let mut query = Vec::new();

        // The counts are those of questions, answers, authorities and additional records.
        let counts = if edns == Edns::Offered { [1, 0, 0, 1] } else { [1, 0, 0, 0] };
        write_words(&mut query, &[self.id, RECURSION_DESIRED]);
        write_words(&mut query, &counts);

        query.extend_from_slice(self.name);
        write_words(&mut query, &[self.kind, CLASS_IN]);

        if edns == Edns::Offered {
            // An OPT record has the payload size in place of its class, and no TTL or data.
            query.extend_from_slice(ROOT_NAME);
            write_words(&mut query, &[OPT, EDNS_BYTES, 0, 0, 0]);
        }
        query
    }

    /// `None` unless `message` is a reply to this question.
    pub fn read_reply(&self, message: &[u8]) -> Option<DnsReply> {
        let [id, flags, question_count, answer_count] = read_words(message, 0)?;
        if id != self.id || flags & RESPONSE == 0 {
            return None;
        }

        // A reply repeats the question. Only a server's error may come without any.
        let code = flags & RESPONSE_CODE;
        let repeats_question = question_count == 1 && self.is_first_question_of(message);
        let is_bare_error = question_count == 0 && !matches!(code, NO_ERROR | NO_SUCH_NAME);
        if !repeats_question && !is_bare_error {
            return None;
        }

        // A server that neither owns the name nor recurses only refers us to other servers. Its
        // empty answer says nothing about the name.
        let is_referral =
            answer_count == 0 && flags & (AUTHORITATIVE | RECURSION_AVAILABLE | TRUNCATED) == 0;
        let is_truncated = flags & TRUNCATED != 0;
        Some(match code {
            NO_ERROR if is_referral => DnsReply::Failed("no recursion"),
            NO_ERROR => self.follow_aliases(message, answer_count, is_truncated)?,
            NO_SUCH_NAME => DnsReply::Complete(Vec::new()),
            FORMAT_ERROR | NOT_IMPLEMENTED => DnsReply::Unsupported,
            REFUSED => DnsReply::Failed("REFUSED"),
            _ => DnsReply::Failed("SERVFAIL"),
        })
    }

    fn is_first_question_of(&self, message: &[u8]) -> bool {
        let Some((name, end)) = read_name(message, HEADER_BYTES) else { return false };
        name == self.name && read_words(message, end) == Some([self.kind, CLASS_IN])
    }

    /// Finds the addresses at the end of a chain of CNAMEs. It makes one pass for each name, since
    /// records may come in any order.
    fn follow_aliases(&self, message: &[u8], count: u16, is_truncated: bool) -> Option<DnsReply> {
        let mut name = self.name.to_vec();
        for _ in 0..=MAX_ALIASES {
            let Answers { addresses, alias, is_cut_short } =
                self.read_answers(message, count, &name)?;
            if addresses.is_empty()
                && let Some(target) = alias
            {
                name = target;
                continue;
            }

            return Some(if is_truncated || is_cut_short {
                DnsReply::Truncated(addresses)
            } else if addresses.is_empty() && name != self.name {
                DnsReply::Alias(name)
            } else {
                DnsReply::Complete(addresses)
            });
        }
        Some(DnsReply::Failed("too many CNAMEs"))
    }

    /// Reads those of the `count` answers that are about `name`; `None` if one is malformed.
    fn read_answers(&self, message: &[u8], count: u16, name: &[u8]) -> Option<Answers> {
        let mut answers = Answers::default();
        let mut offset = HEADER_BYTES + self.name.len() + QUESTION_FIELDS_BYTES;

        for _ in 0..count {
            let Some(record) = read_record(message, offset) else {
                answers.is_cut_short = true;
                break;
            };
            offset = record.data_offset + record.data.len();
            if record.name != name {
                continue;
            }

            match record.kind {
                A if self.kind == A => {
                    let octets: [u8; 4] = record.data.try_into().ok()?;
                    answers.addresses.push(octets.into());
                }
                AAAA if self.kind == AAAA => {
                    let octets: [u8; 16] = record.data.try_into().ok()?;
                    answers.addresses.push(octets.into());
                }
                CNAME => {
                    let (target, _end) = read_name(message, record.data_offset)?;
                    answers.alias = Some(target);
                }
                _ => {}
            }
        }
        Some(answers)
    }
}

/// Encodes `name` within `domain`; `None` if the result is too long for DNS.
pub fn encode_name(name: &str, domain: &str) -> Option<Vec<u8>> {
    let mut encoded = Vec::new();
    for label in name.split('.').chain(domain.split('.')).filter(|label| !label.is_empty()) {
        if label.len() > MAX_LABEL_BYTES {
            return None;
        }
        encoded.push(label.len() as u8);
        encoded.extend_from_slice(label.as_bytes());
    }
    encoded.extend_from_slice(ROOT_NAME);

    if encoded.len() > MAX_NAME_BYTES {
        return None;
    }
    Some(encoded.to_ascii_lowercase())
}

struct DnsRecord<'a> {
    name: Vec<u8>,
    kind: u16,
    data: &'a [u8],
    /// Where `data` begins in the message.
    data_offset: usize,
}

fn read_record(message: &[u8], offset: usize) -> Option<DnsRecord<'_>> {
    let (name, name_end) = read_name(message, offset)?;
    let [kind, _class, _ttl_high, _ttl_low, length] = read_words(message, name_end)?;

    let data_offset = name_end + RECORD_FIELDS_BYTES;
    let data = message.get(data_offset..data_offset + usize::from(length))?;
    Some(DnsRecord { name, kind, data, data_offset })
}

/// Decompresses a name; also returns the offset after it.
fn read_name(message: &[u8], mut offset: usize) -> Option<(Vec<u8>, usize)> {
    let mut name = Vec::new();
    let mut after_first_pointer = None;

    // Bounded, because pointers can form a loop.
    for _ in 0..MAX_NAME_BYTES {
        let length = usize::from(*message.get(offset)?);
        if length >= POINTER_TAG {
            let [pointer] = read_words(message, offset)?;
            after_first_pointer.get_or_insert(offset + POINTER_BYTES);
            offset = usize::from(pointer & POINTER_OFFSET);
            continue;
        }

        let label_with_length = message.get(offset..=offset + length)?;
        name.extend_from_slice(label_with_length);
        offset += label_with_length.len();
        if length > MAX_LABEL_BYTES || name.len() > MAX_NAME_BYTES {
            return None;
        }
        if length == 0 {
            return Some((name.to_ascii_lowercase(), after_first_pointer.unwrap_or(offset)));
        }
    }
    None
}

fn read_words<const N: usize>(message: &[u8], offset: usize) -> Option<[u16; N]> {
    let bytes = message.get(offset..offset + 2 * N)?;
    Some(std::array::from_fn(|index| u16::from_be_bytes([bytes[2 * index], bytes[2 * index + 1]])))
}

fn write_words(message: &mut Vec<u8>, words: &[u16]) {
    for word in words {
        message.extend_from_slice(&word.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const QUESTION: DnsQuestion = DnsQuestion { id: 0x1234, name: b"\x01a\x04test\0", kind: A };

    /// `b.test A 10.0.0.1`, `A.test CNAME b.test`, `test A 10.0.0.9`, `b.test A 10.0.0.2`.
    const REPLY: &[u8] = b"\x12\x34\x81\x80\0\x01\0\x04\0\0\0\0\x01A\x04test\0\0\x01\0\x01\
        \x01b\xc0\x0e\0\x01\0\x01\0\0\0\x05\0\x04\x0a\0\0\x01\
        \xc0\x0c\0\x05\0\x01\0\0\0\x05\0\x02\xc0\x18\
        \xc0\x0e\0\x01\0\x01\0\0\0\x05\0\x04\x0a\0\0\x09\
        \xc0\x18\0\x01\0\x01\0\0\0\x05\0\x04\x0a\0\0\x02";

    /// [`REPLY`] with other bytes at some offsets.
    fn changed_reply(changes: &[(usize, u8)]) -> Vec<u8> {
        let mut reply = REPLY.to_vec();
        for &(offset, byte) in changes {
            reply[offset] = byte;
        }
        reply
    }

    fn read_with(changes: &[(usize, u8)]) -> Option<DnsReply> {
        QUESTION.read_reply(&changed_reply(changes))
    }

    /// Changes after the id, many of them to a label's length or to the start of a pointer.
    fn damage() -> impl Strategy<Value = Vec<(usize, u8)>> {
        let byte = prop_oneof![0..32u8, Just(POINTER_TAG as u8), any::<u8>()];
        vec((2..REPLY.len(), byte), 1..6)
    }

    #[test]
    fn a_query_has_an_opt_record_only_with_edns() {
        let plain = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x01a\x04test\0\0\x01\0\x01";
        assert_eq!(QUESTION.to_query(Edns::Omitted), plain);

        let extended = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\x01\x01a\x04test\0\0\x01\0\x01\
            \0\0\x29\x04\xd0\0\0\0\0\0\0";
        assert_eq!(QUESTION.to_query(Edns::Offered), extended);
    }

    #[test]
    fn only_the_addresses_of_the_name_and_its_aliases_count() {
        let addresses = vec![[10, 0, 0, 1].into(), [10, 0, 0, 2].into()];
        assert_eq!(read_with(&[]), Some(DnsReply::Complete(addresses)));
    }

    #[test]
    fn a_reply_to_another_question_is_ignored() {
        for (field, offset, byte) in [
            ("id", 1, 0),
            ("QR", 2, 1),
            ("count", 5, 0),
            ("name", 13, b'b'),
            ("type", 21, 28),
            ("class", 23, 3),
        ] {
            assert_eq!(read_with(&[(offset, byte)]), None, "{field}");
        }
    }

    #[test]
    fn a_cut_reply_is_never_complete() {
        for length in 0..REPLY.len() {
            let reply = QUESTION.read_reply(&REPLY[..length]);
            assert!(matches!(reply, None | Some(DnsReply::Truncated(_))), "{length}: {reply:?}");
        }
    }

    #[test]
    fn loops_of_pointers_and_of_aliases_end() {
        // The pointer in the first record's name leads to that name, or to the pointer itself.
        for target in [24, 26] {
            assert_eq!(read_with(&[(27, target)]), Some(DnsReply::Truncated(vec![])));
        }

        // The CNAME's target is the name of the question.
        assert_eq!(read_with(&[(55, 12)]), Some(DnsReply::Failed("too many CNAMEs")));
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(4096))]

        #[test]
        fn a_damaged_reply_yields_no_address_that_it_lacks(changes in damage()) {
            let message = changed_reply(&changes);
            let reply = QUESTION.read_reply(&message).unwrap_or(DnsReply::Missing);

            for ip in reply.addresses().unwrap_or_default() {
                let IpAddr::V4(ip) = ip else { panic!("the question was for IPv4") };
                prop_assert!(message.windows(4).any(|bytes| bytes == ip.octets()));
            }
        }

        #[test]
        fn names_within_the_limits_are_read_back(lengths in vec(1..66usize, 1..9)) {
            let labels: Vec<String> = lengths.iter().map(|&length| "X".repeat(length)).collect();
            let name = labels.join(".");
            let is_within_limits = name.len() <= 253 && lengths.iter().all(|&length| length <= 63);

            let encoded = encode_name(&name, ".");
            prop_assert_eq!(encoded.is_some(), is_within_limits);
            if let Some(encoded) = encoded {
                prop_assert_eq!(read_name(&encoded, 0), Some((encoded, name.len() + 2)));
            }
        }
    }
}
