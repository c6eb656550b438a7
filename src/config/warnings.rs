//! Warnings about probable mistakes that do not stop the sidecar, such as a misspelt variable.

use super::settings::{Lookup, SETTINGS, is_service_link};
use super::text::SettingText;

/// One typo is recognized in a name of up to this length, and two in a longer name. In a short
/// name, two edits make a different word: `MY_NODE_NAME` is not `MY_POD_NAME`.
const MAX_SHORT_NAME_BYTES: usize = 12;

/// The endings of settings that users tend to leave out or replace, and what they write instead.
const REAL_SUFFIXES: [&str; 3] = ["_FILE", "_DIR", "_BYTES"];
const MISTAKEN_SUFFIXES: [&str; 6] = ["", "S", "_PATH", "_SIZE", "_DIR", "_FILE"];

/// Describes the probable mistakes in the settings and in the environment of this process.
pub fn warnings(lookup: Lookup<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (variable, value) in std::env::vars_os() {
        warnings.extend(variable_warning(&variable.to_string_lossy(), &value.to_string_lossy()));
    }

    // `kubectl set env` leaves a variable behind that no later `kubectl apply` removes or shows.
    let is_set = |name| SettingText::new(name, lookup).is_set;
    if is_set("READY_TIMEOUT") && is_set("READY_DNS_NAME") {
        warnings.push(
            "READY_TIMEOUT is set, so new pods do not wait for the pods in READY_DNS_NAME, and a \
             rollout can lose the map; unset READY_TIMEOUT unless you accept that risk, or this is \
             a DaemonSet that DNS or the network itself needs"
                .to_owned(),
        );
    }
    warnings
}

/// Warns about an environment variable that is ignored although it looks like a setting.
fn variable_warning(variable: &str, value: &str) -> Option<String> {
    let is_setting = SETTINGS.iter().any(|setting| setting.name == variable);
    let is_from_kubernetes = is_service_link(variable, value);

    if is_setting && is_from_kubernetes {
        let service = variable.trim_end_matches("_PORT").to_ascii_lowercase();
        return Some(format!(
            "ignoring {variable}, which Kubernetes has set for the Service {service:?}; \
             set {variable} yourself, or set enableServiceLinks: false in the pod's spec"
        ));
    }
    if is_setting || is_from_kubernetes {
        return None;
    }

    let setting = intended_setting(variable)?;
    Some(format!("ignoring {variable}, which is not a setting; did you mean {setting}?"))
}

/// The setting that the user probably meant by an unknown variable.
fn intended_setting(variable: &str) -> Option<&'static str> {
    let variable = variable.to_ascii_uppercase();
    let without_prefix = variable.trim_start_matches("GOSSIP_").trim_start_matches("SIDECAR_");
    let letters = letter_set(&variable);

    SETTINGS.iter().map(|setting| setting.name).find(|&setting| {
        without_prefix == setting
            || has_mistaken_suffix(&variable, setting)
            || is_typo(&variable, letters, setting)
    })
}

/// Recognizes `GOSSIP_KEY` for `GOSSIP_KEY_FILE`, or `MAX_STORE_SIZE` for `MAX_STORE_BYTES`.
fn has_mistaken_suffix(variable: &str, setting: &str) -> bool {
    let Some(stem) = REAL_SUFFIXES.iter().find_map(|suffix| setting.strip_suffix(suffix)) else {
        return false;
    };

    variable.strip_prefix(stem).is_some_and(|suffix| MISTAKEN_SUFFIXES.contains(&suffix))
}

/// Whether one or two edits turn `variable` into `setting`, ignoring punctuation.
fn is_typo(variable: &str, variable_letters: u32, setting: &str) -> bool {
    let max_edits = if setting.len() > MAX_SHORT_NAME_BYTES { 2 } else { 1 };

    // A namespace with many Services has thousands of variables, too many to compute an edit
    // distance for each. So a cheap test comes first. Each edit adds at most one letter to the set
    // and removes at most one, so it accounts for at most two unshared letters.
    let unshared_letters = (variable_letters ^ letter_set(setting)).count_ones() as usize;
    if unshared_letters > 2 * max_edits {
        return false;
    }

    strsim::osa_distance(&alphanumeric(variable), &alphanumeric(setting)) <= max_edits
}

/// The capital letters that occur in `name`, as one bit for each of A to Z.
fn letter_set(name: &str) -> u32 {
    let letters = name.bytes().filter(u8::is_ascii_uppercase);
    letters.fold(0, |set, letter| set | 1 << (letter - b'A'))
}

fn alphanumeric(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).collect()
}
