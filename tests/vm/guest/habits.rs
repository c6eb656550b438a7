//! An application with every bad habit at once, both on the port and on the Unix socket.
//!
//! The sidecar has every feature that takes memory, and a map at its ceiling.
//!
//! The application begins with more connections than the sidecar serves, and then opens more at a
//! steady pace.

use crate::checks::{check, eventually, tally};
use crate::http::{CLIENT_PORT, Careless, Fate, Transport, ask, ask_at, feed, get, put};
use crate::peers::Group;
use crate::sidecar::{MIB, Sidecar, metric};
use crate::{features, witnesses};
use std::collections::VecDeque;
use std::sync::mpsc;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

/// In each round, each habit opens one connection on each transport.
const ROUND: Duration = Duration::from_millis(500);
const ROUNDS_WITHOUT_PAUSE: usize = 30;

/// A leaked connection outlasts every timeout of the sidecar, but the machine's memory is finite.
const LEAK_ROUNDS: usize = 600;

/// By then the sidecar has given up the first clients of each habit: a head may take 100 s.
const LEAST_STAY: Duration = Duration::from_secs(110);

/// The key that the feeds follow, and how many writes it gets in each round.
const BUSY_KEY: &str = "1kB";
const WRITES_A_ROUND: u32 = 10;

struct Habit {
    name: &'static str,
    bytes: String,
    /// After so many rounds the client closes the connection.
    rounds: usize,
    /// One connection at least must meet such a fate, or the habit has not taken place.
    is_proof: fn(&Fate) -> bool,
}

fn habits() -> Vec<Habit> {
    let leak = |name, bytes, is_proof| Habit { name, bytes, rounds: LEAK_ROUNDS, is_proof };
    let is_served: fn(&Fate) -> bool = |fate| *fate == Fate::Answered(200);
    let is_given_up = |fate: &Fate| matches!(fate, Fate::Closed | Fate::Answered(408 | 503));
    let is_answered = |fate: &Fate| matches!(fate, Fate::Answered(200 | 204 | 408 | 503));

    let upload = put("1MiB", &"v".repeat(MIB));
    let open_head = |length| format!("GET /map/20B HTTP/1.1\r\nCookie: {}", "c".repeat(length));
    vec![
        leak("unread small responses", get("/map/4kB"), is_served),
        leak("unread large responses", get("/map/200kB"), is_served),
        leak("unread pipelines", get("/map/4kB").repeat(500), is_served),
        leak("unread feeds", feed(BUSY_KEY), is_served),
        leak("idle connections", String::new(), is_given_up),
        leak("large uploads", upload.clone(), is_answered),
        leak("unfinished short heads", open_head(10), is_given_up),
        leak("unfinished long heads", open_head(100_000), is_given_up),
        leak("unfinished bodies", upload[..300_000].to_owned(), is_given_up),
        Habit {
            name: "abandoned blocking queries",
            bytes: get("/map/absent?wait=60s"),
            rounds: 40,
            is_proof: |fate| *fate == Fate::Waiting,
        },
    ]
}

pub fn all_at_once(duration: Duration, limit_bytes: usize, more_flags: &[&str]) {
    let flags = [&features::turn_on()[..], more_flags].concat();
    let sidecar = Sidecar::start(limit_bytes, Group::LARGE, &flags).filled();
    let habits = habits();
    let mut crowds: Vec<Crowd> = habits
        .iter()
        .flat_map(|habit| [Transport::Port, Transport::Socket].map(|it| Crowd::new(habit, it)))
        .collect();

    let began = Instant::now();
    let end = began + duration;
    let writer = thread::spawn(move || write_until(end));
    let mut most_blocked = 0;
    witnesses::watch(|| {
        for _ in 0..ROUNDS_WITHOUT_PAUSE {
            crowds.iter_mut().for_each(Crowd::play_round);
        }
        while Instant::now() < end {
            sleep(ROUND);
            crowds.iter_mut().for_each(Crowd::play_round);
            most_blocked = most_blocked.max(metric("blocked_requests"));
        }
    });

    let statuses = tally(writer.join().unwrap());
    check(statuses.keys().eq([&Some(204)]), format!("the feeds' key was written: {statuses:?}"));
    check(most_blocked > 0, format!("up to {most_blocked} queries were blocked"));
    check(metric("connection_limit_reached_total") > 0, "the connections reached their limit");

    features::check_used(&sidecar);

    sleep(LEAST_STAY.saturating_sub(began.elapsed()));
    crowds.into_iter().for_each(Crowd::leave);

    check(eventually(|| metric("connections") == 0), "no connection outlasts the clients");
    check(ask(&get("/map/1MiB")).body.len() == MIB, "a large value is served afterwards");
}

/// Returns the statuses. Each write has its own thread, so that the pace holds while they queue.
fn write_until(end: Instant) -> Vec<Option<u16>> {
    let (sender, statuses) = mpsc::channel();
    for number in (0..).take_while(|_| Instant::now() < end) {
        let request = put(BUSY_KEY, &format!("{number:01000}"));
        let sender = sender.clone();
        thread::spawn(move || sender.send(ask_at(CLIENT_PORT, &request).ok().map(|it| it.status)));
        sleep(ROUND / WRITES_A_ROUND);
    }

    drop(sender);
    statuses.iter().collect()
}

/// The connections of one habit on one transport.
struct Crowd<'a> {
    habit: &'a Habit,
    transport: Transport,
    /// The oldest first.
    open: VecDeque<Careless<'a>>,
    fates: Vec<Fate>,
}

impl<'a> Crowd<'a> {
    fn new(habit: &'a Habit, transport: Transport) -> Self {
        Self { habit, transport, open: VecDeque::new(), fates: Vec::new() }
    }

    fn play_round(&mut self) {
        self.open.iter_mut().for_each(Careless::send_more);
        self.open.push_back(Careless::open(self.transport, &self.habit.bytes));

        if self.open.len() > self.habit.rounds {
            self.fates.extend(self.open.pop_front().map(Careless::close));
        }
    }

    fn leave(self) {
        let fates = tally(self.open.into_iter().map(Careless::close).chain(self.fates));
        let text = format!("there were {} ({:?}): {fates:?}", self.habit.name, self.transport);
        check(fates.keys().any(self.habit.is_proof), text);
    }
}
