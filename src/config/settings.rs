//! The table of all settings, with their defaults and their lines in `--help`.
//!
//! `docs/SETTINGS.md` repeats this table, and a test compares the two.

/// An environment variable that configures the sidecar. Each is also a command-line [`flag`].
pub struct Setting {
    pub name: &'static str,
    /// The default, as a user would write it. It is `auto` if the sidecar then decides for itself,
    /// in a way that no other value can ask for.
    pub default: &'static str,
    pub help: &'static str,
}

impl Setting {
    /// Whether this text of the user's counts as setting the variable. The default never does, so
    /// that copying it from the manual changes nothing.
    pub fn is_set_by(&self, text: &str) -> bool {
        !text.is_empty() && text != self.default && !is_service_link(self.name, text)
    }
}

/// All settings, in the order in which `--help` lists them.
pub const SETTINGS: [Setting; 38] = [
    // The application's side: the HTTP API.
    Setting {
        name: "CLIENT_PORT",
        default: "80",
        help: "port of the HTTP API for your application; set to off to serve only on \
               CLIENT_SOCKET",
    },
    Setting {
        name: "CLIENT_BIND",
        default: "127.0.0.1,::1",
        help: "IP addresses of the HTTP API, comma-separated; non-loopback ones expose the map",
    },
    Setting {
        name: "CLIENT_SOCKET",
        default: "",
        help: "path of a Unix socket that serves the HTTP API too",
    },
    Setting {
        name: "CLIENT_SOCKET_MODE",
        default: "660",
        help: "file permissions of CLIENT_SOCKET, in octal",
    },
    Setting {
        name: "API_TOKEN_FILE",
        default: "",
        help: "file of tokens, one per line, at least 16 characters each; clients must send one of \
               them",
    },
    Setting {
        name: "API_READ_TOKEN_FILE",
        default: "",
        help: "file of read-only tokens; the sidecar then needs API_TOKEN_FILE too",
    },
    Setting {
        name: "CLIENT_INSECURE",
        default: "false",
        help: "set to true to serve the HTTP API on a non-loopback address without API_TOKEN_FILE",
    },
    Setting {
        name: "ALLOWED_HOSTS",
        default: "",
        help: "names allowed in the Host header besides localhost and IP addresses, \
               comma-separated",
    },
    Setting {
        name: "METRICS_BIND",
        default: "",
        help: "comma-separated IP:PORT that serve only metrics, probes and /problems, such as \
               0.0.0.0:9464",
    },
    // The other sidecars.
    Setting {
        name: "PEER_PORT",
        default: "46747",
        help: "port on which to listen for other sidecars, and to call those not given as HOST:PORT",
    },
    Setting {
        name: "PEER_BIND",
        default: "::,0.0.0.0",
        help: "IP addresses on which to listen for other sidecars, comma-separated",
    },
    Setting {
        name: "SERVICE_DNS_NAME",
        default: "",
        help: "comma-separated headless Services, IP addresses or HOST:PORT of peers; empty tries \
               gossip-sidecar",
    },
    Setting {
        name: "READY_DNS_NAME",
        default: "",
        help: "headless Service that lists only ready pods; a new pod waits to copy the map from \
               one of them",
    },
    Setting {
        name: "DNS_CACHE_TIME",
        default: "30s",
        help: "how long your DNS caches answers; a new pod waits 5 s more than this to appear in \
               DNS",
    },
    Setting {
        name: "MY_POD_IP",
        default: "",
        help: "IP address at which the other sidecars reach this pod",
    },
    Setting {
        name: "MY_POD_NAME",
        default: "",
        help: "name of this pod, shown in /stats, on the status page and as the writer of its \
               values",
    },
    Setting {
        name: "MY_POD_NAMESPACE",
        default: "",
        help: "namespace of this pod, and so of a short SERVICE_DNS_NAME; other namespaces are \
               refused",
    },
    Setting {
        name: "MY_JOB_NAME",
        default: "",
        help: "name of the Job that this pod belongs to, from its label \
               batch.kubernetes.io/job-name",
    },
    Setting {
        name: "CLUSTER",
        default: "default",
        help: "name of this group of sidecars; sidecars with different names refuse each other",
    },
    Setting {
        name: "GUEST",
        default: "auto",
        help: "true keeps other sidecars from relying on this pod for the map; auto: true with \
               MY_JOB_NAME",
    },
    Setting {
        name: "GOSSIP_KEY_FILE",
        default: "",
        help: "file of base64 encryption keys, one per line; the first encrypts gossip, and any \
               can decrypt",
    },
    Setting {
        name: "GOSSIP_KEY_MODE",
        default: "auto",
        help: "accept: call peers unencrypted; send: call encrypted; require, auto: also refuse \
               plain calls",
    },
    Setting {
        name: "SYNC_INTERVAL",
        default: "auto",
        help: "average time between anti-entropy rounds; auto: 1 s, growing to 30 s while the map \
               is idle",
    },
    // Limits.
    Setting {
        name: "MAX_KEY_BYTES",
        default: "1KiB",
        help: "longest key that clients can write, at most 64KiB",
    },
    Setting {
        name: "MAX_VALUE_BYTES",
        default: "1MiB",
        help: "longest value or form body that clients can write, at most 16MiB; a longer one \
               gets HTTP 413",
    },
    Setting {
        name: "MAX_STORE_BYTES",
        default: "64MiB",
        help: "size limit of the map; a client's write that would exceed the limit gets HTTP 507",
    },
    Setting {
        name: "MAX_CONNECTIONS",
        default: "auto",
        help: "limit on client connections; further clients wait; auto: as many as memory allows",
    },
    Setting {
        name: "HTTP_THREADS",
        default: "auto",
        help: "threads that serve clients, from 1 to 4; auto: the number of processors minus one",
    },
    // Defaults, flags and snapshots.
    Setting {
        name: "DEFAULTS_DIR",
        default: "",
        help: "directory of default values, one file per key; served for keys that have no value \
               in the map",
    },
    Setting {
        name: "FLAGS_PREFIX",
        default: "flags/",
        help: "key prefix of feature flags: with flags/, OpenFeature reads the flag beta from \
               flags/beta",
    },
    Setting {
        name: "SNAPSHOT_FILE",
        default: "",
        help: "file to save the map to, and to restore it from at startup",
    },
    Setting {
        name: "SNAPSHOT_INTERVAL",
        default: "auto",
        help: "how often changes are saved to disk; auto: within 1 s, but short-lived keys only \
               every 30 s",
    },
    // Timeouts and logging.
    Setting {
        name: "TOMBSTONE_TTL",
        default: "24h",
        help: "how long deletions are remembered; a pod cut off for half this time asks peers for \
               deletions",
    },
    Setting {
        name: "READY_TIMEOUT",
        default: "auto",
        help: "time until a new pod starts without the map; auto: 10 s, or more if other pods may \
               have it",
    },
    Setting {
        name: "DRAIN_TIMEOUT",
        default: "25s",
        help: "how long a stopping pod waits for another pod to take the keys that only it has",
    },
    Setting {
        name: "LOG_LEVEL",
        default: "info",
        help: "how much to log: off, error, warn, info, debug or trace",
    },
    Setting {
        name: "GOSSIP_LOG_FORMAT",
        default: "logfmt",
        help: "logfmt or json; use json if your log collector marks every line as an error",
    },
    Setting {
        name: "LOG_CHANGES",
        default: "",
        help: "key prefixes, comma-separated, whose writes and deletions are logged with old and \
               new value",
    },
];

/// The setting with this name, which the caller has from the table.
pub fn setting_named(name: &str) -> &'static Setting {
    static ALL: &[Setting] = &SETTINGS;
    ALL.iter().find(|setting| setting.name == name).expect("every setting is in the table")
}

/// Returns the text that the user has given for a setting, by the setting's name.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A setting's command-line flag, without the dashes: `client-port` for `CLIENT_PORT`.
pub fn flag(setting: &Setting) -> String {
    setting.name.to_ascii_lowercase().replace('_', "-")
}

/// Whether Kubernetes has set this variable, and not the user. For each Service, it sets
/// `NAME_PORT=tcp://IP:PORT` in every pod of the namespace, and calls that a service link.
pub fn is_service_link(name: &str, value: &str) -> bool {
    name.ends_with("_PORT") && matches!(value.split_once(':'), Some(("tcp" | "udp" | "sctp", _)))
}
