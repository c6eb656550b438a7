//! DNS messages (RFC 1035), as far as a look-up of addresses needs them. Names are in wire format,
//! uncompressed and in lower case.

use std::net::IpAddr;

pub const A: u16 = 1;
pub const AAAA: u16 = 28;
const CNAME: u16 = 5;
const OPT: u16 = 41;
const CLASS_IN: u16 = 1;

const RESPONSE: u16 = 0x8000;
const AUTHORITATIVE: u16 = 0x400;
const TRUNCATED: u16 = 0x200;
const RECURSION_DESIRED: u16 = 0x100;
const RECURSION_AVAILABLE: u16 = 0x80;
const RESPONSE_CODE: u16 = 0xf;

const HEADER_BYTES: usize = 12;
const MAX_LABEL_BYTES: usize = 63;
const MAX_NAME_BYTES: usize = 255;

/// The longest chain of CNAMEs that is followed.
pub const MAX_ALIASES: usize = 8;

/// The UDP payload that EDNS0 offers: it crosses every IPv6 path without fragments.
const EDNS_BYTES: u16 = 1232;

/// A question for the addresses of one family.
pub struct DnsQuestion<'a> {
    pub id: u16,
    pub name: &'a [u8],
    pub kind: u16,
}

/// A nameserver's reply to a question.
#[derive(PartialEq, Debug)]
pub enum DnsReply {
    /// All addresses; empty for NXDOMAIN and for a name without any.
    Complete(Vec<IpAddr>),
    Truncated(Vec<IpAddr>),
    /// A CNAME without the addresses of its target.
    Alias(Vec<u8>),
    /// FORMERR or NOTIMP, which is how servers without EDNS0 react to it.
    Unsupported,
    Failed(&'static str),
    Missing,
}

impl DnsReply {
    pub fn addresses(&self) -> Option<&[IpAddr]> {
        match self {
            Self::Complete(found) | Self::Truncated(found) => Some(found),
            _ => None,
        }
    }
}

impl DnsQuestion<'_> {
    pub fn to_query(&self, with_edns: bool) -> Vec<u8> {
        let header = [self.id, RECURSION_DESIRED, 1, 0, 0, with_edns.into()].map(u16::to_be_bytes);
        let tail = [self.kind, CLASS_IN].map(u16::to_be_bytes);
        let opt = [OPT, EDNS_BYTES, 0, 0, 0].map(u16::to_be_bytes);
        let parts =
            [header.as_flattened(), self.name, tail.as_flattened(), &[0], opt.as_flattened()];
        parts[..if with_edns { 5 } else { 3 }].concat()
    }

    /// `None` unless `message` is a reply to this question.
    pub fn read_reply(&self, message: &[u8]) -> Option<DnsReply> {
        let [id, flags, questions, answers] = words(message, 0)?;
        let is_repeated = read_name(message, HEADER_BYTES).is_some_and(|(name, end)| {
            questions == 1
                && name == self.name
                && words(message, end) == Some([self.kind, CLASS_IN])
        });
        // Errors may come without the question.
        if id != self.id || flags & RESPONSE == 0 || questions > 0 && !is_repeated {
            return None;
        }
        let is_referral =
            answers == 0 && flags & (AUTHORITATIVE | RECURSION_AVAILABLE | TRUNCATED) == 0;
        Some(match flags & RESPONSE_CODE {
            0 | 3 if !is_repeated => return None,
            0 if is_referral => DnsReply::Failed("no recursion"),
            0 => self.read_answers(message, answers, flags & TRUNCATED != 0)?,
            1 | 4 => DnsReply::Unsupported,
            3 => DnsReply::Complete(Vec::new()),
            5 => DnsReply::Failed("REFUSED"),
            _ => DnsReply::Failed("SERVFAIL"),
        })
    }

    /// Makes one pass for each CNAME, since records may come in any order.
    fn read_answers(&self, message: &[u8], count: u16, mut is_truncated: bool) -> Option<DnsReply> {
        let mut name = self.name.to_vec();
        for _ in 0..=MAX_ALIASES {
            let mut at = HEADER_BYTES + self.name.len() + 4;
            let mut found = Vec::new();
            let mut alias = None;
            for _ in 0..count {
                let Some((owner, kind, data)) = read_record(message, &mut at) else {
                    // Some forwarders cut a message without setting the flag.
                    is_truncated = true;
                    break;
                };
                match (kind, self.kind) {
                    _ if owner != name => {}
                    (A, A) => found.push(<[u8; 4]>::try_from(data).ok()?.into()),
                    (AAAA, AAAA) => found.push(<[u8; 16]>::try_from(data).ok()?.into()),
                    (CNAME, _) => alias = Some(read_name(message, at - data.len())?.0),
                    _ => {}
                }
            }
            match alias {
                Some(target) if found.is_empty() => name = target,
                _ if is_truncated => return Some(DnsReply::Truncated(found)),
                _ if found.is_empty() && name != self.name => return Some(DnsReply::Alias(name)),
                _ => return Some(DnsReply::Complete(found)),
            }
        }
        Some(DnsReply::Failed("too many CNAMEs"))
    }
}

/// Encodes `name` within `domain`; `None` if the result is too long for DNS.
pub fn encode_name(name: &str, domain: &str) -> Option<Vec<u8>> {
    let mut encoded = Vec::new();
    for label in name.split('.').chain(domain.split('.')).filter(|label| !label.is_empty()) {
        encoded.push((label.len() <= MAX_LABEL_BYTES).then_some(label.len() as u8)?);
        encoded.extend_from_slice(label.as_bytes());
    }
    encoded.push(0);
    (encoded.len() <= MAX_NAME_BYTES).then(|| encoded.to_ascii_lowercase())
}

/// Returns the owner, type and data of a record, and moves `at` past it.
fn read_record<'a>(message: &'a [u8], at: &mut usize) -> Option<(Vec<u8>, u16, &'a [u8])> {
    let (owner, end) = read_name(message, *at)?;
    let [kind, _class, _ttl_high, _ttl_low, length] = words(message, end)?;
    *at = end + 10 + usize::from(length);
    Some((owner, kind, message.get(end + 10..*at)?))
}

/// Decompresses a name; also returns the offset after it.
fn read_name(message: &[u8], mut at: usize) -> Option<(Vec<u8>, usize)> {
    let mut name = Vec::new();
    let mut end = None;
    // Bounded, because pointers can form a loop.
    for _ in 0..MAX_NAME_BYTES {
        let length = usize::from(*message.get(at)?);
        if length >= 0xc0 {
            end.get_or_insert(at + 2);
            at = usize::from(words::<1>(message, at)?[0] & 0x3fff);
            continue;
        }
        name.extend_from_slice(message.get(at..=at + length)?);
        at += 1 + length;
        if length > MAX_LABEL_BYTES || name.len() > MAX_NAME_BYTES {
            break;
        } else if length == 0 {
            return Some((name.to_ascii_lowercase(), end.unwrap_or(at)));
        }
    }
    None
}

fn words<const N: usize>(message: &[u8], at: usize) -> Option<[u16; N]> {
    let bytes = message.get(at..at + 2 * N)?;
    Some(std::array::from_fn(|index| u16::from_be_bytes([bytes[2 * index], bytes[2 * index + 1]])))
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

    fn read_with(changes: &[(usize, u8)]) -> Option<DnsReply> {
        let mut reply = REPLY.to_vec();
        changes.iter().for_each(|&(at, byte)| reply[at] = byte);
        QUESTION.read_reply(&reply)
    }

    #[test]
    fn only_the_addresses_of_the_name_and_its_aliases_count() {
        let addresses = vec![[10, 0, 0, 1].into(), [10, 0, 0, 2].into()];
        assert_eq!(read_with(&[]), Some(DnsReply::Complete(addresses)));
    }

    #[test]
    fn a_reply_to_another_question_is_ignored() {
        for (field, at, byte) in [
            ("id", 1, 0),
            ("QR", 2, 1),
            ("count", 5, 0),
            ("name", 13, b'b'),
            ("type", 21, 28),
            ("class", 23, 3),
        ] {
            assert_eq!(read_with(&[(at, byte)]), None, "{field}");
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
        for target in [24, 26] {
            assert_eq!(read_with(&[(27, target)]), Some(DnsReply::Truncated(vec![])));
        }
        assert_eq!(read_with(&[(55, 12)]), Some(DnsReply::Failed("too many CNAMEs")));
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(4096))]

        #[test]
        fn a_damaged_reply_yields_no_address_that_it_lacks(changes in vec((2..REPLY.len(), prop_oneof![0..32u8, Just(0xc0), any::<u8>()]), 1..6)) {
            let mut reply = REPLY.to_vec();
            changes.iter().for_each(|&(at, byte)| reply[at] = byte);
            if let Some(DnsReply::Complete(found) | DnsReply::Truncated(found)) = QUESTION.read_reply(&reply) {
                for ip in found {
                    prop_assert!(reply.windows(4).any(|it| ip == IpAddr::from([it[0], it[1], it[2], it[3]])));
                }
            }
        }

        #[test]
        fn names_within_the_limits_are_read_back(lengths in vec(1..66usize, 1..9)) {
            let name = lengths.iter().map(|&length| "X".repeat(length)).collect::<Vec<_>>().join(".");
            let encoded = encode_name(&name, ".");
            prop_assert_eq!(encoded.is_some(), name.len() <= 253 && lengths.iter().all(|&it| it <= 63));
            if let Some(encoded) = encoded {
                prop_assert_eq!(read_name(&encoded, 0), Some((encoded, name.len() + 2)));
            }
        }
    }
}
