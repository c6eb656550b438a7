//! The members as text and JSON, for `/peers` and for messages.

use crate::api::json;
use crate::core::gossip::{Member, Members, Process};
use std::net::SocketAddr;

/// The text of `/peers`: one line for each address, or JSON.
pub fn peers_text(members: &Members<SocketAddr>, is_json: bool, now_ms: u64) -> String {
    let fields = |member| fields(member, members.process(member), now_ms);
    if !is_json {
        return members.all().iter().map(|member| line(member, &fields(member))).collect();
    }
    let peers: Vec<_> = members.all().iter().map(|it| object(it, fields(it))).collect();
    format!("{{\"peers\":[{}]}}\n", peers.join(","))
}

/// The most peers that a line names.
const MAX_NAMED_PEERS: usize = 10;

/// The first few peers, separated by commas, and the number of the rest.
pub fn join_abridged(mut peers: impl Iterator<Item = String>) -> String {
    let named = peers.by_ref().take(MAX_NAMED_PEERS).collect::<Vec<_>>().join(", ");
    let others = peers.count();
    if others == 0 { named } else { format!("{named} and {others} others") }
}

type Fields = [(&'static str, Option<String>); 5];

fn line(member: &Member<SocketAddr>, fields: &Fields) -> String {
    let mut line = member.address.to_string();
    for (name, value) in fields {
        line.extend([" ", name, "=", value.as_deref().unwrap_or("unknown")]);
    }
    line + if member.is_listed { "\n" } else { " listed=false\n" }
}

fn object(member: &Member<SocketAddr>, fields: Fields) -> String {
    let mut members = vec![("address", json::quoted(&member.address.to_string()))];
    members.extend(fields.map(|(name, value)| match value {
        Some(value) if matches!(name, "node" | "state") => (name, json::quoted(&value)),
        value => (name, value.unwrap_or("null".into())),
    }));
    if !member.is_listed {
        members.push(("listed", "false".to_owned()));
    }
    json::object(&members)
}

fn fields(member: &Member<SocketAddr>, process: Option<&Process>, now_ms: u64) -> Fields {
    let state = |process: &Process| if process.agreed { "agree" } else { "differ" };
    let elapsed_ms = process.map(|process| now_ms.saturating_sub(process.at_ms).to_string());
    let offset_ms = process.and_then(|process| process.clock_offset_ms);
    [
        ("node", member.node.map(|node| format!("{node:08x}"))),
        ("lastExchangeMs", elapsed_ms),
        ("state", process.map(|process| state(process).to_owned())),
        ("clockOffsetMs", offset_ms.map(|offset_ms| offset_ms.to_string())),
        ("failures", Some(member.failures.to_string())),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::exchange::Summary;
    use crate::core::gossip::Failure;

    #[test]
    fn members_are_written_for_people_and_as_json() {
        let [first, second] = [1, 2].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let mut members = Members::default();
        members.set_addresses(&[first, second]);
        members.failed(second, Failure::default(), 0);
        let summary = Summary {
            peer: Some(0x1a),
            complete: true,
            clock_offset_ms: Some(-3),
            ..Summary::default()
        };
        members.record_exchange(Some(first), &summary, 1_000);
        assert_eq!(
            peers_text(&members, false, 1_040),
            "127.0.0.1:1 node=0000001a lastExchangeMs=40 state=agree clockOffsetMs=-3 failures=0\n\
             127.0.0.1:2 node=unknown lastExchangeMs=unknown state=unknown clockOffsetMs=unknown failures=1\n"
        );
        assert_eq!(
            peers_text(&members, true, 1_040),
            concat!(
                r#"{"peers":[{"address":"127.0.0.1:1","node":"0000001a","lastExchangeMs":40,"state":"agree","#,
                r#""clockOffsetMs":-3,"failures":0},{"address":"127.0.0.1:2","node":null,"#,
                r#""lastExchangeMs":null,"state":null,"clockOffsetMs":null,"failures":1}]}"#,
                "\n"
            )
        );
    }
}
