//! Reads the two files that configure DNS look-ups: resolv.conf(5) and hosts(5).

use crate::peer::dns::message::encode_name;
use std::io::{BufRead, BufReader, Read};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::str::SplitAsciiWhitespace;
use std::time::Duration;

/// Further `nameserver` lines are ignored, as resolv.conf(5) says.
const MAX_NAMESERVERS: usize = 3;

/// A name with at least `ndots` dots is tried as it is before the search domains.
const DEFAULT_NDOTS: usize = 1;

/// How long a nameserver may take to answer, unless `options timeout:` says otherwise.
///
/// `options attempts:` is not read. A query is resent long before this time is over, and a look-up
/// that fails is repeated anyway.
const DEFAULT_TIMEOUT_SECS: u64 = 5;

/// Any other `timeout:` is brought into this range, as glibc does.
const TIMEOUT_RANGE_SECS: RangeInclusive<u64> = 1..=30;

/// The rest of a longer line is ignored. Kubernetes allows a search list of 2 048 bytes.
const MAX_LINE_BYTES: u64 = 8 * 1024;

/// How resolv.conf says that one name is to be looked up.
#[derive(Default, PartialEq)]
pub struct SearchOrder {
    /// The name on its own and within each search domain, in DNS wire format.
    pub full_names: Vec<Vec<u8>>,
    /// In lower case, and without final dots.
    pub search_list: Vec<String>,
    pub servers: Vec<IpAddr>,
    /// How long each server may take to answer a question.
    pub timeout: Duration,
}

impl SearchOrder {
    pub fn read(resolv_conf: impl Read, name: &str) -> Self {
        let mut servers = Vec::new();
        let mut search_list = Vec::new();
        let mut ndots = DEFAULT_NDOTS;
        let mut timeout_secs = DEFAULT_TIMEOUT_SECS;

        visit_lines(resolv_conf, &mut |mut words| match words.next() {
            Some("nameserver") if servers.len() < MAX_NAMESERVERS => {
                if let Some(Ok(ip)) = words.next().map(str::parse) {
                    servers.push(ip);
                }
            }
            Some("search" | "domain") => {
                search_list =
                    words.map(|word| word.trim_end_matches('.').to_ascii_lowercase()).collect();
            }
            Some("options") => {
                for option in words {
                    if let Some(Ok(value)) = option.strip_prefix("ndots:").map(str::parse) {
                        ndots = value;
                    }
                    if let Some(Ok(value)) = option.strip_prefix("timeout:").map(str::parse) {
                        timeout_secs = value;
                    }
                }
            }
            _ => {}
        });

        if servers.is_empty() {
            servers.push(Ipv4Addr::LOCALHOST.into());
        }

        let is_absolute = name.ends_with('.');
        let mut domains = if is_absolute { Vec::new() } else { search_list.clone() };

        // The domain "." stands for the name on its own, which is tried either first or last.
        let dots = name.split('.').count() - 1;
        let root_index = if dots >= ndots { 0 } else { domains.len() };
        domains.insert(root_index, ".".to_owned());

        let full_names = domains.iter().filter_map(|domain| encode_name(name, domain)).collect();

        let (min_secs, max_secs) = TIMEOUT_RANGE_SECS.into_inner();
        let timeout = Duration::from_secs(timeout_secs.clamp(min_secs, max_secs));
        Self { full_names, search_list, servers, timeout }
    }
}

pub fn is_in_hosts_file(hosts: impl Read, name: &str) -> bool {
    let mut is_listed = false;
    visit_lines(hosts, &mut |mut words| {
        is_listed |= words.any(|word| word.eq_ignore_ascii_case(name));
    });
    is_listed
}

/// Visits the words of each line, without comments. Only one line is held at a time: a hosts file
/// that blocks advertisements has many megabytes.
fn visit_lines(file: impl Read, visit: &mut dyn FnMut(SplitAsciiWhitespace<'_>)) {
    let mut file = BufReader::new(file);
    let mut line = Vec::new();
    while let Ok(1..) = file.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line) {
        let text = String::from_utf8_lossy(&line);
        let before_comment = text.split(['#', ';']).next().unwrap_or_default();
        visit(before_comment.split_ascii_whitespace());

        let is_cut_short = !line.ends_with(b"\n");
        if is_cut_short && file.skip_until(b'\n').is_err() {
            return;
        }
        line.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_has_the_default_and_the_limits_of_resolv_conf() {
        for (resolv_conf, secs) in [
            ("", 5),
            ("options ndots:5 timeout:2 attempts:3", 2),
            ("options timeout:2\noptions timeout:7", 7),
            ("options timeout:0", 1),
            ("options timeout:30", 30),
            ("options timeout:31", 30),
            ("options timeout:soon", 5),
        ] {
            let order = SearchOrder::read(resolv_conf.as_bytes(), "gossip");
            assert_eq!(order.timeout, Duration::from_secs(secs), "{resolv_conf:?}");
        }
    }
}
