//! What is kept of a scenario that has failed: a seed repeats its faults, but not its timing.

use crate::cluster::Cluster;
use crate::history::History;
use std::fmt::Write;
use std::path::Path;

/// Writes the logs of all nodes and the history into a new folder.
pub fn keep(folder: &Path, cluster: &Cluster, history: &History) {
    let mut files = vec![("history".to_owned(), describe(history))];
    for node in &cluster.nodes {
        let log: String = node.log.tail(usize::MAX).join("\n") + "\n";
        files.push((format!("node-{}.log", node.target.index), log));
    }

    let written = std::fs::create_dir_all(folder).and_then(|()| {
        files.iter().try_for_each(|(name, text)| std::fs::write(folder.join(name), text))
    });
    match written {
        Ok(()) => println!("   the logs and the history are in {}", folder.display()),
        Err(error) => println!("   the logs are not kept: {}: {error}", folder.display()),
    }
}

fn describe(history: &History) -> String {
    let mut text = String::new();

    if let Some(began) = history.began {
        let _ = writeln!(text, "began at {}", humantime::format_rfc3339_millis(began));
    }
    for absence in &history.absences {
        let _ = writeln!(text, "{absence}");
    }
    for process in &history.processes {
        let ended_before_the_history = process.exit.is_some_and(|exit| exit.ended == 0);
        if !ended_before_the_history {
            let _ = writeln!(text, "{process:?}");
        }
    }

    let mut operations: Vec<_> = history.operations.iter().collect();
    operations.sort_unstable_by_key(|operation| operation.began);
    for operation in operations {
        let _ = writeln!(text, "{operation}");
    }
    text
}
