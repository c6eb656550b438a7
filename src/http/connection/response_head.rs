//! Formats the head of a response: its status line and header fields.

use super::request_head::{HttpVersion, Persistence};
use crate::api::ETag;
use crate::api::encoding::Sink;
use crate::api::response::{EVENT_STREAM, HTML, Response};
use crate::api::room::ROOM_HEADER;
use crate::sys::clock;
use httpdate::HttpDate;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Defence in depth for the status page, which shows keys and values.
const PAGE_HEADERS: &str = "Cache-Control: no-store\r\n\
    Content-Security-Policy: default-src 'none'; style-src 'unsafe-inline'\r\n\
    Referrer-Policy: no-referrer\r\n";

/// The statuses that we send (RFC 9110, section 15), the frequent ones first.
const STATUSES: [(u16, &str); 23] = [
    (200, "200 OK"),
    (204, "204 No Content"),
    (201, "201 Created"),
    (304, "304 Not Modified"),
    (404, "404 Not Found"),
    (400, "400 Bad Request"),
    (401, "401 Unauthorized"),
    (403, "403 Forbidden"),
    (405, "405 Method Not Allowed"),
    (406, "406 Not Acceptable"),
    (408, "408 Request Timeout"),
    (412, "412 Precondition Failed"),
    (413, "413 Content Too Large"),
    (414, "414 URI Too Long"),
    (415, "415 Unsupported Media Type"),
    (417, "417 Expectation Failed"),
    (422, "422 Unprocessable Content"),
    (431, "431 Request Header Fields Too Large"),
    (500, "500 Internal Server Error"),
    (503, "503 Service Unavailable"),
    (504, "504 Gateway Timeout"),
    (505, "505 HTTP Version Not Supported"),
    (507, "507 Insufficient Storage"),
];

/// Appends the head of a response whose body is complete. `author_pod` is the name that goes with
/// [`Response::author`].
pub fn encode(
    head: &mut String,
    response: &Response,
    author_pod: Option<&str>,
    persistence: Persistence,
) {
    encode_status_and_fields(head, response, author_pod);
    if persistence == Persistence::Close {
        head.push_str("Connection: close\r\n");
    }

    // A 304 gets no `Content-Length`, which would have to be that of the client's copy. A 204 does
    // get one, against RFC 9110, section 8.6, as clients written for k8s-gossipcar may expect it.
    if response.status != 304 {
        write!(head, "Content-Length: {}\r\n", response.body.len());
    }
    head.push_str("\r\n");
}

/// The head of a feed, which ends with its connection and must not be buffered by proxies.
pub fn of_feed(version: HttpVersion) -> String {
    let mut head = String::new();
    encode_status_and_fields(&mut head, &Response::ok(EVENT_STREAM, Vec::new()), None);

    head.push_str("Cache-Control: no-store\r\nX-Accel-Buffering: no\r\n");
    if version == HttpVersion::Http11 {
        head.push_str("Transfer-Encoding: chunked\r\n");
    }
    head.push_str("Connection: close\r\n\r\n");
    head
}

/// Everything but the fields that say where the response ends.
fn encode_status_and_fields(head: &mut String, response: &Response, author_pod: Option<&str>) {
    let now = clock::now();
    encode_status_line(head, response.status);
    encode_general_fields(head, response, now);
    encode_caching_fields(head, response, now);
    encode_map_fields(head, response, author_pod);
}

fn encode_status_line(head: &mut String, status: u16) {
    head.push_str("HTTP/1.1 ");
    match STATUSES.iter().find(|(code, _)| *code == status) {
        Some((_, text)) => head.push_str(text),
        None => write!(head, "{status} "),
    }
    head.push_str("\r\n");
}

fn encode_general_fields(head: &mut String, response: &Response, now: SystemTime) {
    // Without `nosniff` another site could load a value such as `visitors=42` as a script.
    write!(head, "Date: {}\r\nX-Content-Type-Options: nosniff\r\n", HttpDate::from(now));

    if let Some(content_type) = response.content_type {
        head.extend(["Content-Type: ", content_type, "\r\n"]);
    }
    if response.content_type == Some(HTML) {
        head.push_str(PAGE_HEADERS);
    }

    if let Some(challenge) = response.challenge {
        head.extend(["WWW-Authenticate: ", challenge, "\r\n"]);
    }
    if let Some(allow) = response.allow {
        head.extend(["Allow: ", allow, "\r\n"]);
    }
}

fn encode_caching_fields(head: &mut String, response: &Response, now: SystemTime) {
    if let Some(etag) = response.etag {
        write!(head, "ETag: \"{etag}\"\r\n");
    }

    if let Some(modified_ms) = response.modified_ms {
        // A version may be ahead of the clock, but this date must not be (RFC 9110, section 8.8.2).
        let modified = (UNIX_EPOCH + Duration::from_millis(modified_ms)).min(now);
        write!(head, "Last-Modified: {}\r\n", HttpDate::from(modified));
    }

    if response.is_negotiated && response.status < 400 {
        // Without `no-cache`, a cache may infer from `Last-Modified` that a value is still fresh
        // (RFC 9111, section 4.2.2).
        if matches!(response.etag, Some(ETag::Version(_))) {
            head.push_str("Cache-Control: no-cache\r\n");
        }
        head.push_str("Vary: Accept\r\n");
    }
}

/// The fields that describe a value, a page of keys, a deletion, or the state of the map.
fn encode_map_fields(head: &mut String, response: &Response, author_pod: Option<&str>) {
    if let Some(node) = response.written_by {
        encode_author(head, "Written-By", node, author_pod);
    }
    if let Some(version) = response.deletion {
        let time = UNIX_EPOCH + Duration::from_millis(version.ms());
        write!(head, "Deleted-At: {}\r\n", humantime::format_rfc3339_millis(time));
        encode_author(head, "Deleted-By", version.node(), author_pod);
    }
    if response.has_tombstone {
        head.push_str("Tombstone: true\r\n");
    }

    if let Some(ttl_ms) = response.ttl_ms {
        write!(head, "Ttl: {ttl_ms}ms\r\n");
    }
    if response.is_default {
        head.push_str("Default: true\r\n");
    }

    if let Some(has_more) = response.has_more {
        write!(head, "Has-More: {has_more}\r\n");
    }
    if let Some(next) = &response.next {
        head.extend(["Link: <", next, ">; rel=\"next\"\r\n"]);
    }
    if let Some(base) = response.delta_base {
        write!(head, "Delta-Base: \"{base}\"\r\n");
    }

    if let Some(count) = response.deleted {
        write!(head, "Deleted: {count}\r\n");
    }
    if let Some(account) = &response.room {
        write!(head, "{ROOM_HEADER}: {account}\r\n");
    }
    if response.lacks_map {
        head.push_str("Has-Map: false\r\n");
    }
}

/// A field with the node's id and, if the name is known, a second field with the node's pod.
fn encode_author(head: &mut String, field: &str, node: u32, pod: Option<&str>) {
    head.push_str(field);
    write!(head, ": {node:08x}\r\n");

    if let Some(pod) = pod {
        head.extend([field, "-Pod: ", pod, "\r\n"]);
    }
}
