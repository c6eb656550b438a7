//! The settings: their names, defaults and validation.

use crate::core::wire::{self, is_cluster_name};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

pub use crate::core::duration::parse_duration;
pub use crate::core::wire::WIRE_VERSIONS;

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit that it was built from, if the build recorded one.
pub const COMMIT: &str = match option_env!("GOSSIP_SIDECAR_COMMIT") {
    Some(commit) if !commit.is_empty() => commit,
    _ => "unknown",
};

/// One setting, for `--help` and `docs/SETTINGS.md`.
pub struct Setting {
    /// The environment variable; in kebab-case, the flag.
    pub name: &'static str,
    /// The default, as a user would write it; empty if there is none.
    pub default: &'static str,
    /// One line for `--help`.
    pub help: &'static str,
}

const fn setting(name: &'static str, default: &'static str, help: &'static str) -> Setting {
    Setting { name, default, help }
}

/// All settings.
pub const SETTINGS: [Setting; 27] = [
    setting("CLIENT_PORT", "80", "port of the HTTP interface for the application"),
    setting(
        "CLIENT_BIND",
        "127.0.0.1,::1",
        "comma-separated addresses of the HTTP interface; any but loopback exposes the map",
    ),
    setting(
        "CLIENT_SOCKET",
        "",
        "path of a Unix socket for the HTTP interface; with CLIENT_PORT=off it replaces the port",
    ),
    setting("CLIENT_SOCKET_MODE", "660", "permissions of CLIENT_SOCKET, in octal"),
    setting(
        "API_TOKEN_FILE",
        "",
        "file of accepted client tokens, one per line, at least 16 characters each",
    ),
    setting(
        "CLIENT_INSECURE",
        "false",
        "true allows non-loopback addresses in CLIENT_BIND without a token",
    ),
    setting(
        "ALLOWED_HOSTS",
        "",
        "comma-separated names in Host that are served besides addresses and localhost",
    ),
    setting(
        "METRICS_BIND",
        "",
        "comma-separated IP:PORT for /metrics, /healthz and /readyz alone, such as 0.0.0.0:9464",
    ),
    setting(
        "PEER_PORT",
        "46747",
        "port on which the sidecars talk to each other; must be the same on all of them",
    ),
    setting("PEER_BIND", "::,0.0.0.0", "comma-separated addresses on which peers connect"),
    setting(
        "SERVICE_DNS_NAME",
        "gossip-sidecar",
        "the headless Service: comma-separated DNS names, IP addresses or HOST:PORT",
    ),
    setting("MY_POD_IP", "", "the address at which peers reach this pod"),
    setting("MY_POD_NAME", "", "this pod's name, shown in /stats"),
    setting(
        "CLUSTER",
        "default",
        "the cluster's name; only sidecars with the same one talk to each other",
    ),
    setting(
        "GOSSIP_KEY_FILE",
        "",
        "file of base64 keys, one per line: the first encrypts outgoing connections, all are accepted",
    ),
    setting(
        "GOSSIP_KEY_MODE",
        "require",
        "accept: take encrypted connections too; send: open them, too; require: refuse others",
    ),
    setting(
        "SYNC_INTERVAL",
        "1s",
        "mean time between the exchanges that a sidecar opens, such as 250ms, 1s or 5m",
    ),
    setting("MAX_KEY_BYTES", "1KiB", "longest key that clients can write, at most 64KiB"),
    setting(
        "MAX_VALUE_BYTES",
        "1MiB",
        "longest value or form that clients can write, at most 16MiB",
    ),
    setting("MAX_STORE_BYTES", "64MiB", "a client's write that would make the map larger gets 507"),
    setting(
        "DEFAULTS_DIR",
        "",
        "a mounted ConfigMap, a file for each key, whose values are read where the map has none",
    ),
    setting("SNAPSHOT_FILE", "", "file that the map is saved to, and restored from at startup"),
    setting("SNAPSHOT_INTERVAL", "30s", "shortest time between two writes of SNAPSHOT_FILE"),
    setting(
        "TOMBSTONE_TTL",
        "24h",
        "how long deletions are remembered; a node isolated for half of it drops deleted keys",
    ),
    setting(
        "READY_TIMEOUT",
        "10s",
        "/readyz is 200 after this time even without a peer; if set explicitly, even if peers refuse it",
    ),
    setting(
        "DRAIN_TIMEOUT",
        "5s",
        "longest time for which the last writes are pushed to peers after SIGTERM",
    ),
    setting("LOG_LEVEL", "info", "off, error, warn, info, debug or trace"),
];

/// Which connections are encrypted if there is a key file. Adjacent modes work together, so a running
/// group can switch one step at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum KeyMode {
    /// Outgoing connections are plain; both kinds are accepted.
    Accept,
    /// Outgoing connections are encrypted; both kinds are accepted.
    Send,
    /// Plain connections are refused.
    Require,
}

impl KeyMode {
    const ALL: [Self; 3] = [Self::Accept, Self::Send, Self::Require];

    /// Its name in the settings and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Send => "send",
            Self::Require => "require",
        }
    }
}

/// The response size that is allowed even with a tiny `MAX_VALUE_BYTES`.
const MIN_RESPONSE_BYTES: usize = 64 * 1024;

/// A host to look up peers at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Host {
    /// A DNS name or an IP address.
    pub name: String,
    /// Its peer port.
    pub port: u16,
}

/// The parsed [`SETTINGS`].
#[derive(Clone, Debug)]
pub struct Config {
    /// `CLIENT_BIND` with `CLIENT_PORT`. Empty only if there is a `client_socket`.
    pub client: Vec<SocketAddr>,
    pub client_socket: Option<PathBuf>,
    pub client_socket_mode: u32,
    pub allowed_hosts: Vec<String>,
    pub metrics: Vec<SocketAddr>,
    /// `PEER_BIND` with `PEER_PORT`. Never empty.
    pub peer: Vec<SocketAddr>,
    pub service: Vec<Host>,
    pub pod_ip: Option<IpAddr>,
    pub pod_name: Option<String>,
    pub cluster: Box<str>,
    pub token_file: Option<PathBuf>,
    pub client_insecure: bool,
    pub key_file: Option<PathBuf>,
    pub key_mode: KeyMode,
    /// Whether `GOSSIP_KEY_MODE` was set explicitly.
    has_key_mode: bool,
    pub sync_interval: Duration,
    /// Whether `SYNC_INTERVAL` is set: only the default grows at rest.
    pub has_sync_interval: bool,
    /// Whether `SERVICE_DNS_NAME` is set.
    pub has_service: bool,
    pub max_key_bytes: usize,
    pub max_value_bytes: usize,
    pub max_store_bytes: u64,
    pub defaults_dir: Option<PathBuf>,
    pub snapshot_file: Option<PathBuf>,
    pub snapshot_interval: Duration,
    pub tombstone_ttl: Duration,
    pub ready_timeout: Duration,
    /// Whether `READY_TIMEOUT` was set explicitly.
    pub has_ready_timeout: bool,
    pub drain_timeout: Duration,
    pub log_level: log::LevelFilter,
}

fn default_of(name: &str) -> &'static str {
    let setting = SETTINGS.iter().find(|setting| setting.name == name);
    setting.expect("every setting is in the table").default
}

/// A setting's flag: `CLIENT_PORT` is `--client-port`.
pub fn flag(setting: &Setting) -> String {
    setting.name.to_ascii_lowercase().replace('_', "-")
}

impl Config {
    /// Parses all settings. `lookup` returns a setting's text by its name; an empty text counts as
    /// unset.
    pub fn new(lookup: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        Self::parse(&|name| lookup(name).filter(|text| !text.is_empty() && !is_link(name, text)))
    }

    fn parse(lookup: &dyn Fn(&str) -> Option<String>) -> Result<Self, String> {
        let text = |name: &'static str| SettingText {
            name,
            value: lookup(name).unwrap_or_else(|| default_of(name).to_owned()),
        };
        let is_set = |name| lookup(name).is_some();
        let peer_port = text("PEER_PORT").port()?;
        let with_port = |port| move |ip| SocketAddr::new(ip, port);
        let client = if is_set("CLIENT_SOCKET") && text("CLIENT_PORT").value == "off" {
            Vec::new()
        } else {
            let port = text("CLIENT_PORT").port()?;
            text("CLIENT_BIND").ips()?.into_iter().map(with_port(port)).collect()
        };
        Ok(Self {
            client,
            client_socket: text("CLIENT_SOCKET").path(),
            client_socket_mode: text("CLIENT_SOCKET_MODE").mode()?,
            token_file: text("API_TOKEN_FILE").path(),
            client_insecure: text("CLIENT_INSECURE").boolean()?,
            allowed_hosts: text("ALLOWED_HOSTS").names()?,
            metrics: text("METRICS_BIND").addresses()?,
            peer: text("PEER_BIND").ips()?.into_iter().map(with_port(peer_port)).collect(),
            service: text("SERVICE_DNS_NAME").hosts(peer_port)?,
            pod_ip: text("MY_POD_IP").optional_ip()?,
            pod_name: lookup("MY_POD_NAME"),
            cluster: text("CLUSTER").cluster()?,
            key_file: text("GOSSIP_KEY_FILE").path(),
            key_mode: text("GOSSIP_KEY_MODE").key_mode()?,
            has_key_mode: is_set("GOSSIP_KEY_MODE"),
            sync_interval: text("SYNC_INTERVAL")
                .duration(Duration::from_millis(10)..=Duration::from_secs(3600))?,
            max_key_bytes: text("MAX_KEY_BYTES").size(wire::MAX_KEY_BYTES as u64)? as usize,
            max_value_bytes: text("MAX_VALUE_BYTES").size(wire::MAX_VALUE_BYTES as u64)? as usize,
            max_store_bytes: text("MAX_STORE_BYTES").size(1 << 40)?,
            defaults_dir: text("DEFAULTS_DIR").path(),
            snapshot_file: text("SNAPSHOT_FILE").path(),
            snapshot_interval: text("SNAPSHOT_INTERVAL")
                .duration(Duration::from_millis(10)..=Duration::from_secs(24 * 3600))?,
            tombstone_ttl: text("TOMBSTONE_TTL")
                .duration(Duration::from_secs(1)..=Duration::from_secs(366 * 24 * 3600))?,
            ready_timeout: text("READY_TIMEOUT")
                .duration(Duration::ZERO..=Duration::from_secs(3600))?,
            has_ready_timeout: is_set("READY_TIMEOUT"),
            has_sync_interval: is_set("SYNC_INTERVAL"),
            has_service: is_set("SERVICE_DNS_NAME"),
            drain_timeout: text("DRAIN_TIMEOUT")
                .duration(Duration::ZERO..=Duration::from_secs(3600))?,
            log_level: text("LOG_LEVEL").level()?,
        })
    }

    /// The size limit for responses with several keys or in JSON. A single raw value has no limit.
    pub fn max_response_bytes(&self) -> usize {
        2 * self.max_value_bytes.max(MIN_RESPONSE_BYTES / 2)
    }

    /// Rejects combinations of settings that are unsafe to serve with, or that cannot work.
    pub fn check(&self) -> Result<(), String> {
        if self.key_file.is_none() && self.has_key_mode {
            let mode = self.key_mode.name();
            return Err(format!(
                "GOSSIP_KEY_MODE={mode} without GOSSIP_KEY_FILE: nothing would be encrypted; \
                 set GOSSIP_KEY_FILE to a file with a key, as `gossip-sidecar keygen` prints it"
            ));
        }
        self.check_ports()?;
        match self.exposed() {
            Some(address) if !self.client_insecure => Err(format!(
                "CLIENT_BIND has {address}, which is not loopback: whoever reaches it could read and write the map; \
                 set API_TOKEN_FILE to a file with a token, or CLIENT_INSECURE=true if the network is trusted"
            )),
            _ => Ok(()),
        }
    }

    /// An address beyond loopback on which clients need no token, if there is one.
    pub fn exposed(&self) -> Option<SocketAddr> {
        let is_loopback = |at: &&SocketAddr| at.ip().to_canonical().is_loopback();
        let mut exposed = self.client.iter().filter(|at| !is_loopback(at));
        if self.token_file.is_some() { None } else { exposed.next().copied() }
    }

    /// Without this check, a clash between our own listeners would be blamed on another process.
    fn check_ports(&self) -> Result<(), String> {
        let [client, peer, metrics] = [
            ("CLIENT_PORT", &self.client),
            ("PEER_PORT", &self.peer),
            ("METRICS_BIND", &self.metrics),
        ];
        for ((one, addresses), (other, others)) in
            [(client, peer), (client, metrics), (peer, metrics)]
        {
            for at in addresses {
                if let Some(address) = others.iter().find(|address| overlap(at, address)) {
                    let port = at.port();
                    return Err(format!(
                        "{one} and {other} both have port {port}, on addresses that overlap ({at} and {address}): \
                         choose different ones, such as CLIENT_PORT=80, PEER_PORT=46747 and METRICS_BIND=0.0.0.0:9464"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Our own addresses among the peers, as far as they are known; the advertise address first.
    pub fn own_addresses(&self) -> Vec<SocketAddr> {
        let port = self.peer[0].port();
        let pod = self.pod_ip.map(|ip| SocketAddr::new(ip, port));
        let bound = self.peer.iter().copied().filter(|address| !address.ip().is_unspecified());
        pod.into_iter().chain(bound).collect()
    }
}

/// Describes probable mistakes in the settings and the environment that are not errors.
pub fn warnings(lookup: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        let is_setting = SETTINGS.iter().any(|setting| setting.name == name);
        match (is_setting, is_link(&name, &value.to_string_lossy())) {
            (true, true) => warnings.push(format!(
                "ignoring {name}, which Kubernetes has set for the Service {:?}; \
                 set {name} yourself, or enableServiceLinks: false",
                name.trim_end_matches("_PORT").to_ascii_lowercase()
            )),
            (false, false) => warnings.extend(intended_setting(&name).map(|setting| {
                format!("ignoring {name}, which is not a setting; did you mean {setting}?")
            })),
            _ => {}
        }
    }
    // The only setting whose range allows months.
    warnings.extend(lookup("TOMBSTONE_TTL").and_then(|ttl| months_warning("TOMBSTONE_TTL", &ttl)));
    warnings
}

/// Whether this is a service link: for each Service, Kubernetes sets `NAME_PORT=tcp://IP:PORT` in
/// every pod of its namespace.
fn is_link(name: &str, value: &str) -> bool {
    name.ends_with("_PORT") && matches!(value.split_once(':'), Some(("tcp" | "udp" | "sctp", _)))
}

/// The setting of which an unknown variable is probably a misspelling.
fn intended_setting(variable: &str) -> Option<&'static str> {
    let variable = variable.to_ascii_uppercase();
    let bare = variable.trim_start_matches("GOSSIP_").trim_start_matches("SIDECAR_");
    let letters = |name: &str| name.chars().filter(char::is_ascii_alphanumeric).collect::<String>();
    SETTINGS.iter().map(|setting| setting.name).find(|&name| {
        // In short names, two edits make a different word: MY_NODE_NAME is not MY_POD_NAME.
        let max_edits = if name.len() > 12 { 2 } else { 1 };
        // GOSSIP_KEY, API_TOKEN_PATH, MAX_STORE_SIZE.
        let stem = ["_FILE", "_DIR", "_BYTES"].iter().find_map(|suffix| name.strip_suffix(suffix));
        let suffix = stem.and_then(|stem| variable.strip_prefix(stem));
        bare == name
            || matches!(suffix, Some("" | "S" | "_PATH" | "_SIZE" | "_DIR" | "_FILE"))
            || strsim::osa_distance(&letters(&variable), &letters(name)) <= max_edits
    })
}

/// Warns about a duration such as `5M`, which was probably meant as minutes.
pub fn months_warning(name: &str, text: &str) -> Option<String> {
    let days = parse_duration(text).filter(|_| text.contains('M'))?.as_secs() / (24 * 3600);
    Some(format!("{name} {text} is {days} days: M means months, m means minutes"))
}

/// The address at which this machine itself reaches a listener.
pub fn local(listener: SocketAddr) -> SocketAddr {
    let ip = match listener.ip() {
        ip if !ip.is_unspecified() => ip,
        // An unspecified IPv6 address takes IPv4 connections too, and `::1` is missing where IPv6 is disabled.
        _ => Ipv4Addr::LOCALHOST.into(),
    };
    SocketAddr::new(ip, listener.port())
}

/// Whether listeners on these two addresses would conflict.
fn overlap(one: &SocketAddr, other: &SocketAddr) -> bool {
    let ips = [one.ip().to_canonical(), other.ip().to_canonical()];
    one.port() == other.port()
        && match ips {
            [one, other] if one.is_ipv4() == other.is_ipv4() => {
                one == other || one.is_unspecified() || other.is_unspecified()
            }
            // An unspecified IPv6 socket takes IPv4 connections too.
            _ => ips.iter().any(|ip| ip.is_ipv6() && ip.is_unspecified()),
        }
}

/// Whether this can be a DNS name.
fn is_name(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    (1..=254).contains(&text.len()) && text.bytes().all(allowed)
}

/// The text of a setting, to be parsed.
struct SettingText {
    name: &'static str,
    value: String,
}

impl SettingText {
    /// The parsed value, or an error that says what was expected.
    fn valid<T>(&self, parsed: Option<T>, expected: &str) -> Result<T, String> {
        let Self { name, value } = self;
        parsed.ok_or_else(|| format!("{name}={value:?} is invalid: expected {expected}"))
    }

    /// The comma-separated items, if all of them are valid.
    fn items<T>(&self, parse: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
        self.value.split(',').map(|item| parse(item.trim())).collect()
    }

    /// Like `items`, for a setting that may be empty.
    fn items_or_none<T>(&self, parse: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
        if self.value.is_empty() { Some(Vec::new()) } else { self.items(parse) }
    }

    fn path(self) -> Option<PathBuf> {
        Some(self.value).filter(|path| !path.is_empty()).map(PathBuf::from)
    }

    fn port(&self) -> Result<u16, String> {
        let port = self.value.parse().ok().filter(|&port: &u16| port > 0);
        let or_off = if self.name == "CLIENT_PORT" { ", or off with CLIENT_SOCKET" } else { "" };
        self.valid(port, &format!("a port from 1 to 65535, such as 8080{or_off}"))
    }

    fn mode(&self) -> Result<u32, String> {
        let mode = u32::from_str_radix(&self.value, 8).ok().filter(|&mode| mode <= 0o777);
        self.valid(mode, "permissions in octal, such as 660")
    }

    fn ips(&self) -> Result<Vec<IpAddr>, String> {
        let ips = self.items(|ip| ip.parse().ok());
        self.valid(ips, "comma-separated IP addresses, such as 127.0.0.1,::1")
    }

    fn addresses(&self) -> Result<Vec<SocketAddr>, String> {
        let address = |text: &str| text.parse().ok().filter(|at: &SocketAddr| at.port() > 0);
        let expected = "comma-separated IP:PORT, such as 0.0.0.0:9464,[::]:9464";
        self.valid(self.items_or_none(address), expected)
    }

    fn optional_ip(&self) -> Result<Option<IpAddr>, String> {
        let ip = if self.value.is_empty() { Some(None) } else { self.value.parse().ok().map(Some) };
        self.valid(ip, "an IP address, such as 10.0.0.7")
    }

    fn hosts(&self, default_port: u16) -> Result<Vec<Host>, String> {
        let host = |text: &str| {
            if let Ok(address) = text.parse::<SocketAddr>() {
                return Some(Host { name: address.ip().to_string(), port: address.port() });
            }
            if let Ok(ip) = text.parse::<IpAddr>() {
                return Some(Host { name: ip.to_string(), port: default_port });
            }
            let (name, port) = match text.split_once(':') {
                Some((name, port)) => (name, port.parse().ok().filter(|&port| port > 0)?),
                None => (text, default_port),
            };
            is_name(name).then(|| Host { name: name.to_owned(), port })
        };
        self.valid(self.items(host), "comma-separated DNS names, IP addresses or HOST:PORT, such as gossip-sidecar or 10.0.0.7:46747,[fd00::7]:46747")
    }

    fn names(&self) -> Result<Vec<String>, String> {
        let names = self.items_or_none(|name| is_name(name).then(|| name.to_owned()));
        self.valid(names, "comma-separated DNS names without a port, such as map.example")
    }

    fn cluster(&self) -> Result<Box<str>, String> {
        let max = wire::MAX_CLUSTER_BYTES;
        let expected = format!("1 to {max} letters, digits, '.', '_' or '-', such as shop-eu.1");
        self.valid(is_cluster_name(&self.value).then(|| self.value.as_str().into()), &expected)
    }

    fn duration(&self, range: std::ops::RangeInclusive<Duration>) -> Result<Duration, String> {
        let duration = parse_duration(&self.value).filter(|duration| range.contains(duration));
        let (least, most) = range.into_inner();
        let [least, most] = [least, most].map(humantime::format_duration);
        let expected =
            format!("a duration from {least} to {most}, such as {}", default_of(self.name));
        self.valid(duration, &expected)
    }

    fn size(&self, max: u64) -> Result<u64, String> {
        const UNITS: [(&str, u32); 4] = [("KiB", 10), ("MiB", 20), ("GiB", 30), ("", 0)];
        let bytes = UNITS.iter().find_map(|&(unit, shift)| {
            let digits = self.value.strip_suffix(unit)?;
            let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
            let number: u64 = is_number.then(|| digits.parse().ok())??;
            number.checked_mul(1 << shift)
        });
        let bytes = bytes.filter(|bytes| (1..=max).contains(bytes));
        let expected = default_of(self.name);
        let expected =
            format!("a size from 1 to {max} bytes (or KiB, MiB, GiB), such as {expected}");
        self.valid(bytes, &expected)
    }

    fn key_mode(mut self) -> Result<KeyMode, String> {
        // A long value may be the key itself, pasted into the wrong variable.
        if self.value.len() >= 16 {
            self.value = "…".into();
        }
        let mode = KeyMode::ALL.into_iter().find(|mode| mode.name() == self.value);
        self.valid(mode, "accept, send or require")
    }

    fn boolean(&self) -> Result<bool, String> {
        self.valid(self.value.parse().ok(), "true or false")
    }

    fn level(&self) -> Result<log::LevelFilter, String> {
        let name = if self.value.eq_ignore_ascii_case("warning") { "warn" } else { &self.value };
        self.valid(name.parse().ok(), "off, error, warn, info, debug or trace")
    }
}
