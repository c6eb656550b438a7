//! Checks that a responder makes on the raw bytes of a caller's first turn, before it parses them:
//! whether a replay of the turn is harmless, and whether the caller has the map.
//!
//! In every protocol version the turn begins with `hello VERSION CLUSTER`, followed by the line
//! `starting` if the caller lacks the map. An empty line ends the turn.

/// Whether the turn only introduces the caller, and has nothing that the responder would act on.
pub fn is_safe_to_replay(turn: &[u8]) -> bool {
    let Some(lines) = turn.strip_suffix(b"\n\n") else { return false };

    let mut lines = lines.split(|&byte| byte == b'\n');
    let begins_with_hello = lines.next().is_some_and(|line| line.starts_with(b"hello "));
    begins_with_hello && lines.all(only_describes_caller)
}

fn only_describes_caller(line: &[u8]) -> bool {
    match line.strip_prefix(b"full ") {
        Some(room) => !room.is_empty() && room.iter().all(u8::is_ascii_digit),
        None => matches!(line, b"starting" | b"draining" | b"peers" | b"keeps 0"),
    }
}

/// Whether the caller is a node of this cluster that has the map.
pub fn is_from_ready_member(turn: &[u8], cluster: &str) -> bool {
    let mut lines = turn.split(|&byte| byte == b'\n');
    let Some(hello) = lines.next() else { return false };
    let Some(second_line) = lines.next() else { return false };
    let is_second_line_whole = lines.next().is_some();

    let mut words = hello.split(|&byte| byte == b' ');
    let is_hello = words.next() == Some(b"hello");
    let _version = words.next();
    let is_our_cluster = words.next() == Some(cluster.as_bytes());

    is_hello && is_our_cluster && is_second_line_whole && second_line != b"starting"
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELLO: &str = "hello 1 default 00000001 01a202ebdf57 0 0000000000000000\n";

    #[test]
    fn a_turn_that_only_describes_the_caller_is_safe_to_replay() {
        for states in [
            "",
            "starting\n",
            "draining\n",
            "full 0\n",
            "peers\n",
            "keeps 0\n",
            "starting\nfull 17\n",
        ] {
            assert!(is_safe_to_replay(format!("{HELLO}{states}\n").as_bytes()), "{states:?}");
        }
    }

    #[test]
    fn a_turn_with_any_other_line_is_not_safe_to_replay() {
        let version = "01a202ebdf570000-00000001";
        for line in [
            "cut 00000001",
            "relay 0 3",
            "list -",
            "check 00 -",
            &format!("recent {version} 1\na"),
            &format!("put {version} 1 1\nab"),
            &format!("put {version} 4 0\nfull"),
            &format!("del {version} 1\na"),
            "",
            "hello 1 default",
            "full",
            "full ",
            "full 1 2",
            "peers 10.0.0.1",
        ] {
            assert!(!is_safe_to_replay(format!("{HELLO}{line}\n\n").as_bytes()), "{line:?}");
        }
    }

    #[test]
    fn a_turn_without_its_hello_or_its_end_is_not_safe_to_replay() {
        for other in ["", "\n", "\n\n", HELLO, "starting\n\n", &format!("{HELLO}starting\n")] {
            assert!(!is_safe_to_replay(other.as_bytes()), "{other:?}");
        }
    }
}
