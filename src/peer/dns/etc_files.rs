//! Reads the two files that steer a look-up: resolv.conf(5) and hosts(5).

use crate::peer::dns::message::encode_name;
use std::io::{BufRead, BufReader, Read};
use std::net::{IpAddr, Ipv4Addr};
use std::str::SplitAsciiWhitespace;

/// Further `nameserver` lines are ignored, as resolv.conf(5) says.
const MAX_NAMESERVERS: usize = 3;

/// A name with at least `ndots` dots is tried as it is before the search domains.
const DEFAULT_NDOTS: usize = 1;

/// The rest of a longer line is ignored. Kubernetes allows a search list of 2 048 bytes.
const MAX_LINE_BYTES: u64 = 8 * 1024;

/// How resolv.conf says that one name is to be looked up.
#[derive(Clone, Default, PartialEq)]
pub struct SearchOrder {
    /// The name on its own and within each search domain, in DNS wire format.
    pub full_names: Vec<Vec<u8>>,
    pub servers: Vec<IpAddr>,
}

impl SearchOrder {
    pub fn read(resolv_conf: impl Read, name: &str) -> Self {
        let is_absolute = name.ends_with('.');
        let mut servers = Vec::new();
        let mut domains = Vec::new();
        let mut ndots = DEFAULT_NDOTS;

        visit_lines(resolv_conf, &mut |mut words| match words.next() {
            Some("nameserver") if servers.len() < MAX_NAMESERVERS => {
                if let Some(Ok(ip)) = words.next().map(str::parse) {
                    servers.push(ip);
                }
            }
            Some("search" | "domain") if !is_absolute => {
                domains = words.map(str::to_owned).collect();
            }
            Some("options") => {
                for option in words {
                    if let Some(Ok(value)) = option.strip_prefix("ndots:").map(str::parse) {
                        ndots = value;
                    }
                }
            }
            _ => {}
        });

        if servers.is_empty() {
            servers.push(Ipv4Addr::LOCALHOST.into());
        }

        // The domain "." stands for the name on its own, which is tried either first or last.
        let dots = name.split('.').count() - 1;
        let root_index = if dots >= ndots { 0 } else { domains.len() };
        domains.insert(root_index, ".".to_owned());

        let full_names = domains.iter().filter_map(|domain| encode_name(name, domain)).collect();
        Self { full_names, servers }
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
