//! Reads news: the records that a peer pushes between two exchanges. They are merged, passed on if
//! the peer asks for that, and shown to the requests that wait for them.

use crate::core::exchange::Summary;
use crate::core::news::NewsReader;
use crate::core::wire::{Message, Refusal};
use crate::node::{Node, wall_ms};
use crate::peer::error::ExchangeError;
use crate::peer::links::Links;
use crate::peer::turn_reader::TurnReader;
use std::io;
use std::sync::Arc;

const CANNOT_PASS_ON: &str = "this pod has not taken news that it should pass on";

/// Where news goes.
pub struct NewsSink {
    pub node: Arc<Node>,
    pub links: Arc<Links>,
}

impl NewsSink {
    /// Waits for the next messages of news, handles them, and answers if the peer has asked.
    pub fn read_step(
        &self,
        reader: &mut TurnReader<'_>,
        news: &mut NewsReader,
    ) -> Result<(), ExchangeError> {
        let messages = reader.read_step()?;

        match self.merge_and_pass_on(messages, news) {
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

    /// Returns the answer to the last `ack`, which stands for any earlier ones. What was merged
    /// before a refusal is still passed on.
    fn merge_and_pass_on(
        &self,
        messages: &mut Vec<Message>,
        news: &mut NewsReader,
    ) -> Result<Option<Message>, Refusal> {
        let identity = self.node.identity();
        let mut summary = Summary::default();
        let mut reply = Ok(None);
        let mut has_to_pass_on = false;

        let mut store = self.node.store_after_others();
        let wall_ms = wall_ms();
        for message in messages.drain(..) {
            has_to_pass_on |= news.is_passing_on();
            match news.receive(&mut store, &identity, message, wall_ms, &mut summary) {
                Ok(None) => {}
                Ok(Some(answer)) => reply = Ok(Some(answer)),
                Err(refusal) => {
                    reply = Err(refusal);
                    break;
                }
            }
        }

        // The watchers are woken only after the news has been passed on.
        let has_changed_for_watchers = store.unlock_without_waking();

        if has_to_pass_on {
            self.links.pass_on();
        }
        if has_changed_for_watchers {
            self.node.workers().wake_watchers();
        }
        self.node.record_news(&summary);
        reply
    }
}
