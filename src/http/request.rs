//! A request between its head and its response: authorised, routed to an operation, and perhaps
//! still receiving its body.

use crate::api::routes::Routed;
use crate::api::{self, Head, Response, access};
use crate::http::body::Body;
use crate::http::connection::Transport;
use crate::http::request_memory::{Need, Reservation, UNKNOWN_BYTES};
use crate::http::waiting::Pause;
use crate::node::{Node, RequestKind, SecretFile};
use std::time::Instant;

/// An operation up to this size needs no reservation.
const SMALL_OPERATION_BYTES: usize = 4 * 1024;

pub struct Request {
    /// The operation, or the response that refuses the request.
    pub routed: Routed,
    /// The label of the request in the metrics.
    pub kind: RequestKind,
    pub body: Body,
    /// The memory that the operation takes with its keys and preconditions.
    pub operation_bytes: usize,
    pub began: Instant,
    /// The response to a write that has been made, and waits for replicas.
    pub unconfirmed: Option<Box<Response>>,
}

impl Request {
    /// Routes a head. Pauses if the operation is large and the memory for it is not free.
    pub fn from_head(
        node: &Node,
        head: &Head<'_>,
        transport: Transport,
        reservation: &mut Reservation,
    ) -> Result<Self, Pause> {
        let bytes = head.operation_bytes();
        if bytes > SMALL_OPERATION_BYTES {
            let may_keep_body = matches!(head.method, "PUT" | "POST");
            let in_all = if may_keep_body { UNKNOWN_BYTES } else { bytes };
            reservation.take(Need { now: bytes, in_all })?;
        }

        Ok(Self::new(route(node, head, transport), bytes))
    }

    /// A request for which only the refusal remains to be sent.
    pub fn refused(refusal: Response) -> Self {
        Self::new(Err(refusal), 0)
    }

    /// Only a request that pauses is moved to the heap. Most never leave their place on the stack.
    pub fn take_for_pause(&mut self) -> Box<Self> {
        Box::new(std::mem::replace(self, Self::refused(Response::default())))
    }

    fn new(routed: Routed, operation_bytes: usize) -> Self {
        Self {
            kind: routed.as_ref().map_or(RequestKind::Unknown, RequestKind::of),
            body: Body::of(&routed),
            routed,
            operation_bytes,
            began: Instant::now(),
            unconfirmed: None,
        }
    }
}

fn route(node: &Node, head: &Head<'_>, transport: Transport) -> Routed {
    let allowed_hosts = match transport {
        Transport::Tcp => Some(&node.config.allowed_hosts),
        // Browsers cannot reach a Unix socket, and its clients put all sorts of things in `Host`.
        Transport::Unix => None,
    };
    access::check_origin(head, allowed_hosts.map(Vec::as_slice))?;

    let Some(tokens) = &node.secrets.tokens else {
        return api::parse(head, node.config.max_key_bytes);
    };
    let read_tokens = node.secrets.read_tokens.as_ref().map(SecretFile::secrets);
    let read_tokens = read_tokens.as_deref().map_or(&[][..], Vec::as_slice);
    let rights = access::check_token(head, &tokens.secrets(), read_tokens)?;

    let operation = api::parse(head, node.config.max_key_bytes)?;
    rights.check(&operation)?;
    Ok(operation)
}
