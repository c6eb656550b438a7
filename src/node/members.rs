//! Formats the list of members: in full for `/peers`, and shortened for log and error messages. A
//! *member* is an address at which this node contacts a peer.

use crate::api::TextFormat;
use crate::core::gossip::{Member, Members, ReplicaCount, Replication, group};
use crate::text::json;

/// The most peers that a message names.
const MAX_NAMED_PEERS: usize = 10;

/// The body of `/peers`: one line for each member, or JSON.
pub fn peers_text(members: &Members, format: TextFormat, uptime_ms: u64) -> String {
    let fields_of = |member| fields(member, uptime_ms);
    let all = members.all().iter();

    match format {
        TextFormat::Plain => all.map(|member| text_line(member, &fields_of(member))).collect(),
        TextFormat::Json => {
            let objects: Vec<_> =
                all.map(|member| json_object(member, fields_of(member))).collect();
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
    let Replication { wanted, sync_point, .. } = replication;
    let acks = replication.acks(members);

    let is_fetching = sync_point.call > 0;
    let deed = if is_fetching { "compared all keys with this pod" } else { "confirmed the write" };
    let count_of = |pods| {
        let confirmed = acks.count(pods);
        format!("{confirmed} of {pods} other pods have {deed} so far")
    };
    if let ReplicaCount::AtLeast(pods) = wanted {
        return count_of(pods);
    }

    if members.all().is_empty() {
        return "no other pod is known so far".to_owned();
    }
    if let Some(reason) = group::why_incomplete(members) {
        return format!("the list of pods may be incomplete: {reason}");
    }

    let count = count_of(members.all().len());
    let mut awaited: Vec<_> = acks.lacking(wanted, uptime_ms).collect();
    if awaited.is_empty() && acks.count(1) == 0 {
        // The write has waited for any one of these.
        awaited.extend(group::undrained(members, uptime_ms).map(|(address, _)| address));
    }

    let addresses = join_abridged(&mut awaited.iter().map(|address| address.to_string()));
    if addresses.is_empty() { count } else { format!("{count}; no confirmation from {addresses}") }
}

/// Joins the first few addresses or names of peers with commas, and adds how many others there are.
pub fn join_abridged(peers: &mut dyn Iterator<Item = String>) -> String {
    let named = peers.take(MAX_NAMED_PEERS).collect::<Vec<_>>().join(", ");
    let others = peers.count();
    if others == 0 { named } else { format!("{named} and {others} others") }
}

/// One fact about a member.
struct Field {
    name: &'static str,
    /// `None` if it is unknown.
    value: Option<String>,
    is_number: bool,
}

type Fields = [Field; 5];

fn fields(member: &Member, uptime_ms: u64) -> Fields {
    let process = member.process();
    let text = |name, value| Field { name, value, is_number: false };
    let number = |name, value| Field { name, value, is_number: true };

    let elapsed_ms = process.map(|process| uptime_ms.saturating_sub(process.exchanged_at_ms));
    let state =
        process.map(|process| if process.found_no_difference() { "agree" } else { "differ" });
    let offset_ms = process.and_then(|process| process.clock_offset_ms);

    [
        text("node", member.node().map(|node| format!("{node:08x}"))),
        number("lastExchangeMs", elapsed_ms.map(|ms| ms.to_string())),
        text("state", state.map(str::to_owned)),
        number("clockOffsetMs", offset_ms.map(|ms| ms.to_string())),
        number("failures", Some(member.health.failures().to_string())),
    ]
}

fn text_line(member: &Member, fields: &Fields) -> String {
    let mut line = member.address.to_string();
    for field in fields {
        line.extend([" ", field.name, "=", field.value.as_deref().unwrap_or("unknown")]);
    }
    if !member.is_listed() {
        line += " listed=false";
    }

    line + "\n"
}

fn json_object(member: &Member, fields: Fields) -> String {
    let mut properties = vec![("address", json::quoted(&member.address.to_string()))];
    for field in fields {
        let value = match field.value {
            None => "null".to_owned(),
            Some(number) if field.is_number => number,
            Some(text) => json::quoted(&text),
        };
        properties.push((field.name, value));
    }
    if !member.is_listed() {
        properties.push(("listed", "false".to_owned()));
    }

    json::object(&properties)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::exchange::{Claimed, Completeness, Summary, Verified};
    use crate::core::gossip::Failure;

    #[test]
    fn members_are_written_for_people_and_as_json() {
        let [first, second] = [1, 2].map(crate::at_port);
        let mut members = Members::default();
        members.set_listed(&[first, second], 0);
        members.record_failed_exchange(second, Failure::default(), 0);

        let summary = Summary {
            completeness: Completeness::Complete,
            claimed: Claimed { node: Some(0x1a), ..Claimed::default() },
            verified: Verified { clock_offset_ms: Some(-3), ..Verified::default() },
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
