//! Push: the tree that writes travel along, what a node sends, and what its receiver does.

mod tree;
mod batching;
mod outbox;
mod reader;

use gossip_sidecar::internals::core::wire::Message;

fn messages(mut bytes: &[u8]) -> Vec<Message> {
    let mut messages = Vec::new();
    while !bytes.is_empty() {
        messages.push(Message::read(&mut bytes).expect("a batch has whole messages"));
    }
    messages
}
