//! The table of all counters, with their names in `/stats` and `/metrics`.
//!
//! `docs/METRICS.md` repeats every help text, and `tests/scripts/metrics.sh` compares the two.

/// One row of [`COUNTERS`].
pub struct CounterRow {
    pub counter: Counter,
    /// The name in `/stats`.
    pub stat: &'static str,
    /// The name and labels in `/metrics`, without the common prefix.
    pub series: &'static str,
    /// Series that differ only in their labels form a family and share one help text. It stands in
    /// the family's first row, and is empty in the others.
    pub help: &'static str,
}

impl CounterRow {
    /// The name of the series, without its labels.
    pub fn family(&self) -> &'static str {
        self.series.split('{').next().unwrap_or(self.series)
    }

    pub fn begins_family(&self) -> bool {
        !self.help.is_empty()
    }
}

/// Defines the enum [`Counter`] and the table [`COUNTERS`] from one list, so that the two cannot
/// disagree. A row reads `Variant: stat, series, help;`, and may leave out the help.
macro_rules! counters {
    ($($variant:ident: $stat:literal, $series:literal $(, $help:literal)?;)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Counter {
            $($variant),*
        }

        pub const COUNTERS: &[CounterRow] = &[$(CounterRow {
            counter: Counter::$variant,
            stat: $stat,
            series: $series,
            help: concat!($($help)?),
        }),*];
    };
}

counters! {
    // These four come first, because `/stats` begins like that of k8s-gossipcar.
    OutSyncs: "nOutSyncs", r#"exchanges_total{opened_by="this",outcome="completed"}"#,
        "exchanges (comparisons of the map with a peer), by who opened them and how they ended";
    InSyncs: "nInSyncs", r#"exchanges_total{opened_by="peer",outcome="completed"}"#;
    BadHttp: "nBadHttpReqs", r#"http_requests_total{outcome="bad"}"#,
        "HTTP requests answered: good is 2xx or 3xx, bad is 4xx or 5xx";
    GoodHttp: "nGoodHttpReqs", r#"http_requests_total{outcome="good"}"#;

    // Exchanges with peers.
    FailedOutSyncs: "nFailedOutSyncs", r#"exchanges_total{opened_by="this",outcome="failed"}"#;
    FailedInSyncs: "nFailedInSyncs", r#"exchanges_total{opened_by="peer",outcome="failed"}"#;
    RefusedProtocol: "nRefusedProtocol", r#"exchanges_refused_total{reason="protocol"}"#,
        "exchanges that a peer opened and this pod refused, by reason";
    RefusedCluster: "nRefusedCluster", r#"exchanges_refused_total{reason="cluster"}"#;
    RefusedOwnAddress: "nRefusedSelf", r#"exchanges_refused_total{reason="self"}"#;
    RefusedBusy: "nRefusedBusy", r#"exchanges_refused_total{reason="busy"}"#;
    RefusedGrammar: "nRefusedGrammar", r#"exchanges_refused_total{reason="grammar"}"#;
    RefusedPlain: "nRefusedPlain", r#"exchanges_refused_total{reason="plain"}"#;
    RefusedKey: "nRefusedKey", r#"exchanges_refused_total{reason="key"}"#;
    RefusedUnproven: "nRefusedUnproven", r#"exchanges_refused_total{reason="unproven"}"#;
    RefusedSeal: "nRefusedSeal", r#"exchanges_refused_total{reason="seal"}"#;
    PlainSyncs: "nPlainSyncs", r#"exchanges_completed_total{transport="plain"}"#,
        "completed exchanges, by whether they were encrypted (sealed) or not (plain)";
    SealedSyncs: "nSealedSyncs", r#"exchanges_completed_total{transport="sealed"}"#;
    SecretFileFailures: "nSecretFileFailures", "secret_file_failures_total",
        "reloads that found a file of keys or tokens invalid; the last valid content \
         stays in use";

    // What travels between peers.
    RecordsSent: "nRecordsSent", r#"records_total{direction="sent"}"#,
        "records (values and deletions) sent to peers, or taken from peers because they were newer";
    RecordsTaken: "nRecordsTaken", r#"records_total{direction="taken"}"#;
    RecordsRefused: "nRecordsRefused", "records_refused_total",
        "newer records from peers that were refused because the map was full";
    EntriesPurged: "nEntriesPurged", "entries_purged_total",
        "keys dropped after a long time cut off, because peers had deleted them meanwhile";
    BytesSent: "nBytesSent", r#"peer_bytes_total{direction="sent"}"#,
        "bytes sent to and received from peers";
    BytesReceived: "nBytesReceived", r#"peer_bytes_total{direction="received"}"#;

    // Finding and reaching peers.
    FailedLookUps: "nFailedLookUps", "dns_failures_total",
        "DNS look-ups of SERVICE_DNS_NAME that failed or found no address";
    ClocksOff: "nClocksOff", "clocks_off_total",
        "exchanges that this pod opened and that found the peer's clock off by a minute or more";
    ConnectionsOpened: "nConnectionsOpened", "peer_connections_opened_total",
        "new connections that this pod opened to peers";
    ConnectionsReused: "nConnectionsReused", "peer_connections_reused_total",
        "exchanges that this pod opened on an existing connection";
    ConnectionsReplaced: "nConnectionsReplaced", "peer_connections_replaced_total",
        "idle connections to peers that turned out to be dead and were replaced";

    // Clients.
    HttpAbandoned: "nHttpAbandoned", "http_abandoned_total",
        "client connections closed after a refused request, because its body was very long or slow";
    HttpTruncated: "nHttpTruncated", "http_truncated_total",
        "HTTP responses cut short because the client read too slowly or had left";
    ConnectionLimitReached: "nConnectionLimitReached", "connection_limit_reached_total",
        "times that client connections came near their limit; counted again only after a minute \
         below it";
    SilentClosed: "nSilentClosed", "silent_connections_closed_total",
        "silent client connections that were closed to make room for new ones";
    FeedResets: "nFeedResets", "feed_resets_total",
        "times that a feed sent all its keys, because the changes since the client's position were \
         unknown";
    FeedsCutOff: "nFeedsCutOff", "feeds_cut_off_total",
        "feeds that were closed because the client read too slowly";

    // Snapshots.
    SnapshotsWritten: "nSnapshotsWritten", r#"snapshots_total{outcome="written"}"#,
        "saves to SNAPSHOT_FILE, by whether they succeeded";
    SnapshotsFailed: "nSnapshotsFailed", r#"snapshots_total{outcome="failed"}"#;
    SnapshotsRejected: "nSnapshotsRejected", "snapshots_rejected_total",
        "1 if SNAPSHOT_FILE existed at startup but could not be used, or only in part";
}
