//! Puts one question to all nameservers of resolv.conf, so that a dead one does not hold up the
//! others.
//!
//! The servers are asked in their order, each after a short head start for the one before it. Every
//! question runs in a thread of its own. A server gets its whole timeout once. After it has stayed
//! silent it is still asked, but no longer waited for, as long as another server replies.

use crate::peer::dns::etc_files::SearchOrder;
use crate::peer::dns::message::DnsReply;
use crate::peer::dns::nameservers::{self, Family};
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use std::net::SocketAddr;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// How long a server, or the system's resolver, may take before the next server is asked too.
pub const HEAD_START: Duration = Duration::from_millis(300);

/// A server's replies for the two IP families.
pub type Replies = [DnsReply; 2];

/// The replies of each server, in the order of resolv.conf; `None` if they have not come.
pub type RepliesByServer = [Option<Replies>];

/// The nameservers of one version of resolv.conf, and the questions that have been put to them.
pub struct NameserverSet {
    pub order: SearchOrder,
    port: u16,
    /// Indexed by the full name, and then by the server. Each has at most one thread.
    questions: Mutex<Vec<Vec<Question>>>,
    question_ended: Condvar,
}

/// The question for one full name to one server.
#[derive(Clone, Default)]
struct Question {
    is_running: bool,
    /// Whether it had a reply the last time; `None` until it has ended once.
    was_answered: Option<bool>,
    /// The replies that have come during the current call of [`NameserverSet::ask`].
    replies: Option<Replies>,
}

impl NameserverSet {
    pub fn new(order: SearchOrder, port: u16) -> Arc<Self> {
        let of_one_name = vec![Question::default(); order.servers.len()];
        let questions = Mutex::new(vec![of_one_name; order.full_names.len()]);
        Arc::new(Self { order, port, questions, question_ended: Condvar::new() })
    }

    /// Asks for the full name with this index, until no further reply is worth waiting for. If that
    /// takes longer than the head starts, `so_far` is shown the replies as they come.
    pub fn ask(
        self: &Arc<Self>,
        name: usize,
        needed: Family,
        so_far: &mut dyn FnMut(&RepliesByServer),
    ) -> Vec<Option<Replies>> {
        // Replies that came after the last call may be out of date.
        for question in &mut lock(&self.questions)[name] {
            question.replies = None;
        }

        for server in 0..self.order.servers.len() {
            if self.replies(name).iter().flatten().any(has_addresses) {
                break;
            }
            if self.start(name, server, needed) {
                self.give_head_start(name, server);
            }
        }

        // This ends, since each question has a timeout.
        while !is_decided(&lock(&self.questions), name) {
            let shown = self.replies(name);
            so_far(&shown);

            let is_as_shown = |questions: &mut Vec<Vec<Question>>| {
                let replies = questions[name].iter().map(|question| &question.replies);
                replies.eq(&shown) && !is_decided(questions, name)
            };
            drop(self.question_ended.wait_while(lock(&self.questions), is_as_shown));
        }
        self.replies(name)
    }

    fn replies(&self, name: usize) -> Vec<Option<Replies>> {
        lock(&self.questions)[name].iter().map(|question| question.replies.clone()).collect()
    }

    /// Returns false if the question is still running from an earlier call.
    fn start(self: &Arc<Self>, name: usize, server: usize, needed: Family) -> bool {
        let was_running =
            std::mem::replace(&mut lock(&self.questions)[name][server].is_running, true);
        if was_running {
            return false;
        }

        // A single server holds up no other, and a pod that is out of threads has to wait.
        let nameserver_set = self.clone();
        let run = move || nameserver_set.run(name, server, needed);
        if self.order.servers.len() == 1 || supervise("nameserver", run).is_err() {
            self.run(name, server, needed);
        }
        true
    }

    /// Asks only the server with this index, in the calling thread.
    pub fn ask_one(&self, name: usize, server: usize, needed: Family) -> Replies {
        let address = SocketAddr::new(self.order.servers[server], self.port);
        nameservers::ask(address, &self.order.full_names[name], needed, self.order.timeout)
    }

    fn run(&self, name: usize, server: usize, needed: Family) {
        let replies = self.ask_one(name, server, needed);

        let is_answered = has_addresses(&replies) || replies[needed as usize] != DnsReply::Missing;
        lock(&self.questions)[name][server] =
            Question { is_running: false, was_answered: Some(is_answered), replies: Some(replies) };
        self.question_ended.notify_one();
    }

    fn give_head_start(&self, name: usize, server: usize) {
        let is_running = |questions: &mut Vec<Vec<Question>>| questions[name][server].is_running;
        drop(self.question_ended.wait_timeout_while(lock(&self.questions), HEAD_START, is_running));
    }
}

pub fn has_addresses(replies: &Replies) -> bool {
    replies.iter().any(|reply| reply.addresses().is_some_and(|ips| !ips.is_empty()))
}

/// Whether a server has come to an end, and none that may have a better reply is worth waiting for.
/// The best reply is that of the first server with addresses.
fn is_decided(questions: &[Vec<Question>], name: usize) -> bool {
    for (server, question) in questions[name].iter().enumerate() {
        if question.replies.as_ref().is_some_and(has_addresses) {
            return true;
        }
        if question.is_running && !seems_dead(questions, name, server) {
            return false;
        }
    }
    questions[name].iter().any(|question| question.replies.is_some())
}

/// Judges by this very name if possible, since a live server may drop the questions for one domain.
fn seems_dead(questions: &[Vec<Question>], name: usize, server: usize) -> bool {
    match questions[name][server].was_answered {
        Some(was_answered) => !was_answered,
        None => questions.iter().any(|of_name| of_name[server].was_answered == Some(false)),
    }
}
