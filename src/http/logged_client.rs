//! Remembers which client sent a request, and logs the keys that the request changes under the
//! prefixes of `LOG_CHANGES`.
//!
//! Only the pod that receives a request knows the client. So that pod logs the change, and its
//! peers do not.
//!
//! These lines are a key's only history: the store, the protocol and the disk keep none. A write
//! shows its old and new entry to an observer under the store's lock, and the observer queues the
//! line.

use crate::api::access::Credential;
use crate::api::change_line::describe;
use crate::api::renewals::is_renewal;
use crate::api::{Head, Operation};
use crate::core::store::LocalChange;
use crate::node::{Node, token_fingerprint};
use crate::sys::logger::{add_field, log_change};
use crate::sys::sync::lock;
use crate::text::log_fields::LogValue::{Text, Word};
use socket2::Socket;

/// How much of the `User-Agent` is logged. A browser's has about 120 characters.
const MAX_AGENT_CHARS: usize = 160;

/// What the log says about the client. It is noted at the request's head, which is gone by the time
/// that the body has arrived.
pub struct LoggedClient {
    fields: String,
}

impl LoggedClient {
    /// Whether the operation can change a key that is logged.
    pub fn is_needed(prefixes: &[String], operation: &Operation) -> bool {
        prefixes.iter().any(|logged| match operation {
            Operation::Put { key, .. } => key.starts_with(logged),
            Operation::Delete { keys, .. } => keys.iter().any(|key| key.starts_with(logged)),
            Operation::DeletePrefix { prefix, .. } => {
                prefix.starts_with(logged) || logged.starts_with(prefix)
            }
            // The keys of a form are in its body.
            _ => !operation.only_reads(),
        })
    }

    pub fn new(node: &Node, head: &Head<'_>, credential: Option<&Credential>) -> Self {
        let mut fields = String::new();
        if let Some(pod) = &node.config.pod_name {
            add_field(&mut fields, "pod", Text(pod));
        }
        if let Some(credential) = credential {
            add_field(&mut fields, "token", Word(&token_fingerprint(credential.token())));
        }
        if let Some(agent) = head.header("User-Agent") {
            let start: String = agent.chars().take(MAX_AGENT_CHARS).collect();
            add_field(&mut fields, "agent", Text(&start));
        }
        Self { fields }
    }

    /// Adds the client's address. A client on the Unix socket has none.
    pub fn note_address(&mut self, socket: &Socket) {
        if let Some(address) = socket.peer_addr().ok().and_then(|address| address.as_socket()) {
            add_field(&mut self.fields, "client", Word(&address.ip().to_canonical()));
        }
    }

    /// Logs a change that the client makes, if its key has one of the prefixes.
    pub fn log(&self, node: &Node, change: &LocalChange<'_>) {
        let key = change.new.key();
        let is_chosen = node.config.logged_prefixes.iter().any(|logged| key.starts_with(logged));
        if !is_chosen {
            return;
        }

        // Readers of the log take a "key deleted" without an old value for a line that is cut off.
        let message = match (change.new.is_tombstone(), change.old) {
            (false, _) => "key written",
            (true, Some(_)) => "key deleted",
            (true, None) => "absent key deleted",
        };
        let previous = change.replaced.map(|entry| lock(&node.renewals).original_of(entry));
        match previous {
            Some(original) if is_renewal(change) => {
                lock(&node.renewals).remember(change.new, original);
            }
            _ => log_change(message, &|line| {
                describe(&mut |name, value| add_field(line, name, value), change, previous);
                *line += &self.fields;
            }),
        }
    }
}
