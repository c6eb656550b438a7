//! Handles the writes that a peer pushes between exchanges: merges them, forwards them to other
//! peers, and wakes the clients that wait for them.

use crate::core::exchange::{NotFrozen, Summary};
use crate::core::push::PushReader;
use crate::core::wire::{Message, Refusal};
use crate::node::Node;
use crate::peer::error::ExchangeError;
use crate::peer::links::Links;
use crate::peer::turn_reader::TurnReader;
use std::io;

const CANNOT_PASS_ON: &str = "this pod could not store a pushed write, and so cannot forward it";

/// Waits for the next pushed messages, handles them, and answers if the peer has asked.
pub fn read_pushes(
    node: &Node,
    links: &Links,
    reader: &mut TurnReader<'_>,
    push: &mut PushReader,
) -> Result<(), ExchangeError> {
    let (messages, not_frozen) = reader.read_step()?;

    let merged = merge_pushes(node, links, messages, not_frozen, push);
    reader.end_step();

    match merged {
        Ok(None) => Ok(()),
        Ok(Some(answer)) => Ok(reader.connection.send_message(&answer)?),
        // We have not stored a record, so cannot pass it on. Closing the connection makes the
        // sender find another way.
        Err(Refusal::Busy) => Err(io::Error::other(CANNOT_PASS_ON).into()),
        Err(refusal) => {
            reader.connection.refuse(refusal)?;
            Err(ExchangeError::Refused(refusal))
        }
    }
}

/// Merges the records, forwards them if the peer asks for that, and wakes the clients that wait
/// for them. What was merged before a refusal is still forwarded.
///
/// Returns the answer to the last `ack`, which stands for any earlier ones.
fn merge_pushes(
    node: &Node,
    links: &Links,
    messages: &mut Vec<Message>,
    not_frozen: NotFrozen,
    push: &mut PushReader,
) -> Result<Option<Message>, Refusal> {
    let params = {
        let state = &mut *node.state();
        state.rejoin.push_params(&state.lifecycle, node.now())
    };
    let mut summary = Summary::default();
    let mut reply = Ok(None);
    let mut has_to_pass_on = false;

    let mut store = node.lock_store_fairly();
    let wall = store.noted_wall();
    for message in messages.drain(..) {
        has_to_pass_on |= push.is_passing_on();
        match push.receive(&mut store, &params, message, not_frozen, wall, &mut summary) {
            Ok(None) => {}
            Ok(Some(answer)) => reply = Ok(Some(answer)),
            Err(refusal) => {
                reply = Err(refusal);
                break;
            }
        }
    }

    // The watchers are woken only after the records have been passed on.
    let watchers = store.unlock_without_waking();

    if has_to_pass_on {
        links.pass_on();
    }
    node.workers().wake(watchers);
    node.record_pushes(&summary);
    reply
}
