//! The manifests' startup probes give the sidecar the time for which it may wait.

use gossip_sidecar::internals::core::gossip::MAX_FROZEN_MS;
use std::path::Path;

/// Each manifest that can set `READY_DNS_NAME`, and the text that precedes the probe's
/// `failureThreshold` for that case.
const MANIFESTS: [(&str, &str); 5] = [
    ("k8s-deploy.yaml", "failureThreshold: "),
    ("deploy/plain.yaml", "failureThreshold: "),
    ("deploy/internal/install/sidecar.yaml", "failureThreshold: "),
    ("deploy/injection/policy.yaml", "failureThreshold: "),
    ("deploy/helm/templates/_pod.tpl", "$seconds = max $seconds "),
];

/// The number that follows the first `label` in a text.
fn number_after(label: &str, text: &str) -> Option<u64> {
    let (_, rest) = text.split_once(label)?;
    rest.split(|char: char| !char.is_ascii_digit()).next()?.parse().ok()
}

#[test]
fn each_startup_probe_outlasts_the_wait_behind_frozen_lists() {
    for (path, label) in MANIFESTS {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
        let manifest = std::fs::read_to_string(file).expect(path);
        let (_, from_probe) = manifest.split_once("startupProbe:").expect(path);

        let period_s = number_after("periodSeconds: ", from_probe).expect(path);
        let attempts = number_after(label, from_probe).expect(path);

        // The first attempt comes at once.
        let allowed_ms = (attempts - 1) * period_s * 1_000;
        assert!(allowed_ms > MAX_FROZEN_MS, "{path} allows only {allowed_ms} ms");
    }
}
