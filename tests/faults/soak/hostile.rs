//! All attacks on all nodes at the same time.
//!
//! They run in a child process of low priority, so that honest clients on the same machine wait for
//! the nodes and not for the attackers' threads. The child prints a line `NAME=COUNT` for each.

use super::sidecar::Sidecar;
use crate::attacker::{Attack, http_port, peer_port};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The first argument of the child process, in place of `soak`.
pub const ATTACK: &str = "attack";

/// How often each attack was seen to reach a node.
#[derive(Default)]
pub struct Applied {
    by_name: BTreeMap<String, u64>,
}

impl Applied {
    pub fn count(&self, attack: &Attack) -> u64 {
        self.by_name.get(attack.name).copied().unwrap_or(0)
    }

    fn add(&mut self, name: &str, count: u64) {
        *self.by_name.entry(name.to_owned()).or_default() += count;
    }
}

pub fn all_attacks() -> impl Iterator<Item = Attack> {
    http_port::attacks().into_iter().chain(peer_port::attacks())
}

/// Runs the child process to its end.
pub fn attack_from_child(arguments: &[String]) -> io::Result<Applied> {
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(std::env::current_exe()?).arg(ATTACK).args(arguments);
    let output = command.stderr(Stdio::inherit()).output()?;

    let mut applied = Applied::default();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        if let Some((name, count)) = line.rsplit_once('=') {
            applied.add(name, count.parse().unwrap_or(0));
        }
    }
    Ok(applied)
}

/// What the child process does.
pub fn attack_and_print(time: Duration, sidecars: &[Sidecar]) {
    let deadline = Instant::now() + time;
    let applied = Mutex::new(Applied::default());
    let run_round = |node: SocketAddr, attack: &Attack| {
        let mut count = 0;
        // An error only means that the node has closed the connection, or refused it.
        let _ = (attack.round)(node, &mut count);
        applied.lock().expect("no attack panics").add(attack.name, count);
    };

    std::thread::scope(|scope| {
        for sidecar in sidecars {
            for attack in http_port::attacks() {
                scope.spawn(move || {
                    while Instant::now() < deadline {
                        run_round(sidecar.http, &attack);
                        std::thread::sleep(http_port::PAUSE);
                    }
                });
            }

            scope.spawn(move || {
                let attacks = peer_port::attacks();
                for attack in attacks.iter().cycle().take_while(|_| Instant::now() < deadline) {
                    run_round(sidecar.peer, attack);
                }
            });
        }
    });

    for (name, count) in applied.into_inner().expect("no attack panics").by_name {
        println!("{name}={count}");
    }
}
