//! Formats the list of members: in full for `/peers`, and shortened for log and error messages. A
//! *member* is an address at which this node contacts a peer.

use crate::api::TextFormat;
use crate::api::json::Field;
use crate::core::gossip::group;
use crate::core::gossip::{Member, Members, ReplicaCount, Replication};
use std::net::SocketAddr;

/// The most peers that a message names.
const MAX_NAMED_PEERS: usize = 10;

/// The body of `/peers`: one line for each member, or JSON.
pub fn peers_text(members: &Members, format: TextFormat, uptime_ms: u64) -> String {
    let peers = members.all().iter().map(|member| (member.address, fields(member, uptime_ms)));

    match format {
        TextFormat::Plain => peers.map(text_line).collect(),
        TextFormat::Json => {
            let objects: Vec<_> = peers.map(json_object).collect();
            format!("{{\"peers\":[{}]}}\n", objects.join(","))
        }
    }
}

/// Explains which confirmations a write lacked when its wait timed out.
pub fn describe_missing_replicas(
    members: &Members,
    replication: Replication,
    uptime_ms: u64,
) -> String {
    let Replication { wanted, question } = replication;
    let holders = replication.holders(members);

    let is_fetching = question.call > 0;
    let deed = if is_fetching { "compared all keys with this pod" } else { "confirmed the write" };
    let count_of = |pods| {
        let confirmed = holders.count(pods);
        format!("{confirmed} of {pods} other pods have {deed} so far")
    };
    if let ReplicaCount::AtLeast(pods) = wanted {
        return count_of(pods);
    }

    if members.listed().next().is_none() {
        return "no other pod is known so far".to_owned();
    }
    if let Some(reason) = group::why_incomplete(members) {
        return format!("the list of pods may be incomplete: {reason}");
    }

    let count = count_of(members.all().len());
    let lacking = holders.lacking(wanted, uptime_ms);
    let addresses = join_abridged(&mut lacking.map(|address| address.to_string()));
    if addresses.is_empty() { count } else { format!("{count}; no confirmation from {addresses}") }
}

/// Joins the first few addresses or names of peers with commas, and adds how many others there are.
pub fn join_abridged(peers: &mut dyn Iterator<Item = String>) -> String {
    let named = peers.take(MAX_NAMED_PEERS).collect::<Vec<_>>().join(", ");
    let others = peers.count();
    if others == 0 { named } else { format!("{named} and {others} others") }
}

type Fields = Vec<(&'static str, Field)>;

fn fields(member: &Member, uptime_ms: u64) -> Fields {
    let process = member.process.as_deref();
    let node = member.node().map(|node| format!("{node:08x}"));
    let elapsed_ms = process.map(|process| uptime_ms.saturating_sub(process.exchanged_at_ms));
    let state = process.map(|process| if process.agreed { "agree" } else { "differ" }.to_owned());
    let offset_ms = process.and_then(|process| process.clock_offset_ms);

    let mut fields = vec![
        ("node", node.map_or(Field::Unknown, Field::Text)),
        ("lastExchangeMs", elapsed_ms.map_or(Field::Unknown, Field::literal)),
        ("state", state.map_or(Field::Unknown, Field::Text)),
        ("clockOffsetMs", offset_ms.map_or(Field::Unknown, Field::literal)),
        ("failures", Field::literal(member.failures())),
    ];
    if !member.is_listed {
        fields.push(("listed", Field::literal(false)));
    }
    fields
}

fn text_line((address, fields): (SocketAddr, Fields)) -> String {
    let pairs: Vec<_> = fields.iter().map(Field::pair).collect();
    format!("{address} {}\n", pairs.join(" "))
}

fn json_object((address, mut fields): (SocketAddr, Fields)) -> String {
    fields.insert(0, ("address", Field::Text(address.to_string())));
    Field::object(fields)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::exchange::{Completeness, Summary};
    use crate::core::gossip::Failure;

    #[test]
    fn members_are_written_for_people_and_as_json() {
        let [first, second] = [1, 2].map(crate::at_port);
        let mut members = Members::default();
        members.set_listed(&[first, second], 0);
        members.record_failed_exchange(second, Failure::default(), 0);

        let summary = Summary {
            peer: Some(0x1a),
            completeness: Completeness::Complete,
            clock_offset_ms: Some(-3),
            ..Summary::default()
        };
        members.record_exchange(Some(first), &summary, 1_000);

        assert_eq!(
            peers_text(&members, TextFormat::Plain, 1_040),
            "127.0.0.1:1 node=0000001a lastExchangeMs=40 state=agree clockOffsetMs=-3 failures=0\n\
             127.0.0.1:2 node=unknown lastExchangeMs=unknown state=unknown clockOffsetMs=unknown \
             failures=1\n"
        );
        assert_eq!(
            peers_text(&members, TextFormat::Json, 1_040),
            concat!(
                r#"{"peers":[{"address":"127.0.0.1:1","node":"0000001a","lastExchangeMs":40,"#,
                r#""state":"agree","clockOffsetMs":-3,"failures":0},"#,
                r#"{"address":"127.0.0.1:2","node":null,"lastExchangeMs":null,"#,
                r#""state":null,"clockOffsetMs":null,"failures":1}]}"#,
                "\n"
            )
        );
    }
}
