//! Decides who may make a request. Checks bearer tokens, and the `Host` and `Origin` headers, which
//! keep other web sites from reaching the sidecar through a browser (DNS rebinding, CSRF).

use crate::api::decoding::parse_digits;
use crate::api::request::Head;
use crate::api::response::Response;
use crate::api::routes::Operation;
use crate::text::encoding::base64;
use std::net::{IpAddr, Ipv6Addr, SocketAddrV6};

/// What a client may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rights {
    Read,
    ReadAndWrite,
}

impl Rights {
    /// Goes by the operation and not by the method: flags are read with POST.
    pub fn check(self, operation: &Operation) -> Result<(), Response> {
        if self == Self::ReadAndWrite || operation.only_reads() {
            return Ok(());
        }

        let reason = "this token can only read: writing needs one that is in API_TOKEN_FILE \
                      and not in API_READ_TOKEN_FILE";
        Err(Response::problem(403, reason))
    }
}

/// The token that a request has presented. A request that waits keeps it, to be checked again.
pub struct Credential {
    token: Vec<u8>,
    /// How a refusal asks for another token.
    challenge: &'static str,
}

impl Credential {
    /// Requires a bearer token (RFC 6750). `None` for a health probe, which needs none.
    ///
    /// The status page also takes a token as a Basic password (RFC 7617). No other route does,
    /// because a browser attaches a remembered password even to requests made by other sites.
    pub fn of(head: &Head<'_>) -> Result<Option<Self>, Response> {
        if matches!(head.target, "/healthz" | "/readyz") {
            return Ok(None);
        }

        let challenge =
            if is_for_status_page(head) { r#"Basic realm="gossip-sidecar""# } else { "Bearer" };
        let Some(token) = presented_token(head) else {
            let reason = "no token: send Authorization: Bearer TOKEN, where TOKEN is a line of \
                          API_TOKEN_FILE";
            return Err(unauthorized(challenge, reason));
        };
        Ok(Some(Self { token, challenge }))
    }

    pub fn token(&self) -> &[u8] {
        &self.token
    }

    /// A token in both lists can only read, so that one which was handed out for reading never
    /// writes.
    pub fn rights(&self, tokens: &[String], read_tokens: &[String]) -> Result<Rights, Response> {
        match (is_among(&self.token, tokens), is_among(&self.token, read_tokens)) {
            (_, true) => Ok(Rights::Read),
            (true, false) => Ok(Rights::ReadAndWrite),
            (false, false) => {
                let reason =
                    "wrong token: it must be a line of API_TOKEN_FILE or API_READ_TOKEN_FILE";
                Err(unauthorized(self.challenge, reason))
            }
        }
    }
}

fn is_among(presented: &[u8], tokens: &[String]) -> bool {
    // No early exit, so that timing does not reveal which token matched.
    let mut is_found = false;
    for token in tokens {
        is_found |= constant_time_eq(presented, token.as_bytes());
    }
    is_found
}

fn presented_token(head: &Head<'_>) -> Option<Vec<u8>> {
    let authorization = head.header("Authorization")?;
    let (scheme, credentials) = authorization.split_once(' ')?;
    let credentials = credentials.trim_start_matches(' ');

    if scheme.eq_ignore_ascii_case("Bearer") {
        Some(credentials.as_bytes().to_vec())
    } else if scheme.eq_ignore_ascii_case("Basic") && is_for_status_page(head) {
        basic_password(credentials)
    } else {
        None
    }
}

/// The password in `USER:PASSWORD`, encoded as base64. The user name is ignored.
fn basic_password(credentials: &str) -> Option<Vec<u8>> {
    let decoded = base64::decode(credentials)?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    Some(decoded[colon + 1..].to_vec())
}

/// Compares in a time that depends only on the lengths.
fn constant_time_eq(left: &[u8], right: &[u8]) -> bool {
    let mut differing_bits = 0;
    for (left_byte, right_byte) in left.iter().zip(right) {
        differing_bits |= left_byte ^ right_byte;
    }
    std::hint::black_box(differing_bits) == 0 && left.len() == right.len()
}

fn unauthorized(challenge: &'static str, reason: &str) -> Response {
    Response { challenge: Some(challenge), ..Response::problem(401, reason) }
}

fn is_for_status_page(head: &Head<'_>) -> bool {
    head.target == "/" || head.target.starts_with("/?")
}

/// Refuses requests that another site may have made through a browser and a forwarded port.
///
/// The headers `Origin` and `Sec-Fetch-Site` reveal most of these requests. After DNS rebinding
/// only `Host` does, so the host must be an IP address, `localhost` or one of the `allowed_names`.
/// If `allowed_names` is `None`, any host is allowed.
pub fn check_origin(head: &Head<'_>, allowed_names: Option<&[String]>) -> Result<(), Response> {
    if let Some(host) = head.header_bytes("Host") {
        check_host(&host, allowed_names)?;
    }
    if let (Some(authority), Some(allowed_names)) = (head.parts.authority, allowed_names)
        && !is_allowed_host(authority.as_bytes(), allowed_names)
    {
        return Err(foreign_host());
    }

    let is_cross_site = has_header(head, "Sec-Fetch-Site", "cross-site");
    if has_foreign_origin(head) || (is_cross_site && !is_link_to_status_page(head)) {
        return Err(Response::problem(403, "a page of another origin must not use this server"));
    }
    Ok(())
}

fn check_host(host: &[u8], allowed_names: Option<&[String]>) -> Result<(), Response> {
    if is_allowed_host(host, allowed_names.unwrap_or_default()) {
        return Ok(());
    }

    if host.contains(&b',') {
        return Err(Response::problem(400, "more than one Host: send it once"));
    }
    if allowed_names.is_some() { Err(foreign_host()) } else { Ok(()) }
}

fn foreign_host() -> Response {
    let reason =
        "foreign Host: only addresses, localhost and the names in ALLOWED_HOSTS are served";
    Response::problem(403, reason)
}

/// Whether a host, with or without a port, is an IP address, `localhost` or an allowed name.
fn is_allowed_host(host: &[u8], allowed_names: &[String]) -> bool {
    is_ipv4_address(host)
        || is_allowed_name(host, allowed_names)
        || std::str::from_utf8(host).is_ok_and(is_ipv6_address)
}

fn is_allowed_name(host: &[u8], allowed_names: &[String]) -> bool {
    has_name(host, b"localhost") || allowed_names.iter().any(|name| has_name(host, name.as_bytes()))
}

#[inline]
fn has_name(host: &[u8], name: &[u8]) -> bool {
    let Some((sent, port @ [] | [b':', port @ ..])) = host.split_at_checked(name.len()) else {
        return false;
    };

    // Nearly all clients send the usual case, which is quicker to compare.
    let is_same = sent == name || sent.eq_ignore_ascii_case(name);
    is_same && port.iter().all(u8::is_ascii_digit)
}

/// Accepts what `SocketAddrV4` or `Ipv4Addr` would parse, in a third of their instructions.
fn is_ipv4_address(host: &[u8]) -> bool {
    let mut rest = strip_octet(host);
    for _ in 0..3 {
        rest = rest.and_then(|rest| rest.strip_prefix(b".")).and_then(strip_octet);
    }

    match rest {
        Some([]) => true,
        Some([b':', port @ ..]) => parse_digits(port, 10).is_some_and(|port| port <= 0xffff),
        _ => false,
    }
}

/// Removes a number from 0 to 255 (`dec-octet` in RFC 3986, section 3.2.2).
fn strip_octet(text: &[u8]) -> Option<&[u8]> {
    match text {
        [b'2', b'5', b'0'..=b'5', rest @ ..]
        | [b'2', b'0'..=b'4', b'0'..=b'9', rest @ ..]
        | [b'1', b'0'..=b'9', b'0'..=b'9', rest @ ..]
        | [b'1'..=b'9', b'0'..=b'9', rest @ ..]
        | [b'0'..=b'9', rest @ ..] => Some(rest),
        _ => None,
    }
}

fn is_ipv6_address(host: &str) -> bool {
    // An IPv6 address is bracketed even without a port.
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(in_brackets) => in_brackets.parse::<IpAddr>().is_ok(),
        None => host.parse::<SocketAddrV6>().is_ok() || host.parse::<Ipv6Addr>().is_ok(),
    }
}

/// Whether the request has an `Origin` that names anything but its own `Host`.
fn has_foreign_origin(head: &Head<'_>) -> bool {
    let Some(origin) = head.header("Origin") else { return false };

    match (origin.split_once("://"), head.header("Host")) {
        (Some((_scheme, origin_host)), Some(host)) => !origin_host.eq_ignore_ascii_case(&host),
        _ => true,
    }
}

/// Any site may link to the status page, since a site cannot read the page that its link opens.
/// It may not link to a search, whose duration would tell it something about the keys.
fn is_link_to_status_page(head: &Head<'_>) -> bool {
    head.method == "GET"
        && head.target == "/"
        && has_header(head, "Sec-Fetch-Mode", "navigate")
        && has_header(head, "Sec-Fetch-Dest", "document")
}

#[inline(always)]
fn has_header(head: &Head<'_>, name: &'static str, value: &str) -> bool {
    head.header_bytes(name).as_deref() == Some(value.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use httparse::Header;
    use proptest::prelude::*;
    use std::net::SocketAddr;

    fn origin_status(target: &str, headers: &[(&str, &str)]) -> u16 {
        let fields: Vec<_> =
            headers.iter().map(|&(name, value)| Header { name, value: value.as_bytes() }).collect();

        let head = Head::new("GET", target, &fields);
        check_origin(&head, Some(&["map.example".to_owned()]))
            .map_or_else(|refusal| refusal.status, |()| 200)
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(20_000))]

        #[test]
        fn a_host_is_an_address_if_std_says_so(
            host in r"\[?(([0-2]?[0-6]?[0-9]?\.){2,4}[0-2]?[0-9]{0,2}|[0-9f]?:?:[0-9f]?)\]?(:[+0]?6?[0-9]{0,4})?"
        ) {
            let in_brackets = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
            let is_address = host.parse::<SocketAddr>().is_ok()
                || in_brackets.unwrap_or(&host).parse::<IpAddr>().is_ok();
            prop_assert_eq!(is_allowed_host(host.as_bytes(), &[]), is_address);
        }
    }

    #[test]
    fn a_host_is_an_address_localhost_or_allowed() {
        for host in [
            "127.0.0.1",
            "10.0.0.7:8080",
            "[::1]",
            "[fd00::7]:80",
            "::1",
            "localhost",
            "LocalHost:8081",
            "localhost:",
            "map.example",
            "MAP.example:80",
        ] {
            assert_eq!(origin_status("/map", &[("Host", host)]), 200, "{host}");
            assert_eq!(
                origin_status(&format!("http://{host}/map"), &[("Host", host)]),
                200,
                "{host}"
            );
        }

        for host in [
            "evil.example",
            "evil.example:80",
            "localhost.evil.example",
            "notlocalhost",
            "",
            "127.0.0.1.evil.example",
            "127.0.0.1:80:80",
            "[::1",
            "localhost:x",
            "localhost@evil",
            "user@127.0.0.1",
            "xmap.example",
            "map.example.",
            "0x7f.1",
            "[evil.example]:80",
        ] {
            assert_eq!(origin_status("/map", &[("Host", host)]), 403, "{host}");
            assert_eq!(
                origin_status(&format!("http://{host}/map"), &[("Host", "localhost")]),
                403,
                "{host}"
            );
        }

        // Only programs send no Host; browsers always do.
        assert_eq!(origin_status("/map", &[]), 200);
        assert_eq!(origin_status("/map", &[("Host", "localhost"), ("Host", "localhost")]), 400);
    }

    #[test]
    fn a_page_of_another_origin_is_refused() {
        for (origin, site, wanted) in [
            (None, None, 200),
            (Some("http://localhost:8081"), Some("same-origin"), 200),
            (Some("https://LOCALHOST:8081"), None, 200),
            (None, Some("none"), 200),
            (None, Some("same-site"), 200),
            (None, Some("cross-site"), 403),
            (Some("http://localhost:8081"), Some("cross-site"), 403),
            (Some("http://localhost:3000"), Some("same-site"), 403),
            (Some("http://localhost"), None, 403),
            (Some("http://evil.example"), None, 403),
            (Some("http://localhost:8081.evil.example"), None, 403),
            (Some("null"), None, 403),
            (Some("file://"), None, 403),
            (Some(""), None, 403),
        ] {
            let mut headers = vec![("Host", "localhost:8081")];
            headers.extend(origin.map(|origin| ("Origin", origin)));
            headers.extend(site.map(|site| ("Sec-Fetch-Site", site)));
            assert_eq!(origin_status("/map", &headers), wanted, "{origin:?} {site:?}");
        }
        assert_eq!(
            origin_status("/map", &[("Origin", "http://localhost")]),
            403,
            "no Host to compare it with"
        );
    }

    #[test]
    fn a_link_may_lead_to_the_page_and_nowhere_else() {
        let status = |target, mode, destination, origin: Option<&str>| {
            let mut headers = vec![("Host", "localhost:8081"), ("Sec-Fetch-Site", "cross-site")];
            headers.extend([("Sec-Fetch-Mode", mode), ("Sec-Fetch-Dest", destination)]);
            headers.extend(origin.map(|origin| ("Origin", origin)));
            origin_status(target, &headers)
        };

        assert_eq!(status("/", "navigate", "document", None), 200);

        for (target, mode, destination, origin) in [
            ("/map?k=a", "navigate", "document", None),
            ("/?prefix=a", "navigate", "document", None),
            ("/", "navigate", "iframe", None),
            ("/", "no-cors", "image", None),
            ("/", "cors", "empty", None),
            ("/", "no-cors", "document", None),
            // A form that another site submits.
            ("/", "navigate", "document", Some("http://evil.example")),
        ] {
            assert_eq!(status(target, mode, destination, origin), 403, "{target} {destination}");
        }
    }

    const TOKENS: [&str; 2] = ["0123456789abcdef", "another token of it"];

    fn token_status(target: &str, authorization: Option<&str>) -> u16 {
        let field = authorization.map(|it| Header { name: "Authorization", value: it.as_bytes() });

        let head = Head::new("GET", target, field.as_slice());
        let tokens = TOKENS.map(String::from);
        let check = |credential: Credential| credential.rights(&tokens, &[]).map(drop);
        let checked = Credential::of(&head).and_then(|it| it.map_or(Ok(()), check));
        checked.map_or_else(|refusal| refusal.status, |()| 200)
    }

    #[test]
    fn each_token_is_accepted_whole_and_nothing_else_is() {
        for (header, wanted) in [
            ("Bearer 0123456789abcdef", 200),
            ("bearer another token of it", 200),
            ("BEARER  0123456789abcdef", 200),
            ("Bearer 0123456789abcdeg", 401),
            ("Bearer 0123456789abcde", 401),
            ("Bearer 0123456789abcdef0", 401),
            ("Bearer 0123456789abcdef,Bearer 0123456789abcdef", 401),
            ("Bearer 0123456789ABCDEF", 401),
            ("Bearer ", 401),
            ("Bearer", 401),
            ("Basic 0123456789abcdef", 401),
            ("0123456789abcdef", 401),
            ("", 401),
        ] {
            assert_eq!(token_status("/map", Some(header)), wanted, "{header:?}");
        }
        assert_eq!(token_status("/map", None), 401);
    }

    #[test]
    fn the_page_takes_a_token_for_a_password() {
        for (header, wanted) in [
            // Decoded: ":0123456789abcdef", "user:0123456789abcdef", "user:another token of it".
            ("Basic OjAxMjM0NTY3ODlhYmNkZWY=", 200),
            ("basic  dXNlcjowMTIzNDU2Nzg5YWJjZGVm", 200),
            ("Basic dXNlcjphbm90aGVyIHRva2VuIG9mIGl0", 200),
            // Decoded: "0123456789abcdef", "user:0123456789abcdeg".
            ("Basic MDEyMzQ1Njc4OWFiY2RlZg==", 401),
            ("Basic dXNlcjowMTIzNDU2Nzg5YWJjZGVn", 401),
            ("Basic OjAxMjM0NTY3ODlhYmNkZWY", 401),
            ("Basic 0123456789abcdef", 401),
            ("Digest OjAxMjM0NTY3ODlhYmNkZWY=", 401),
            ("Bearer 0123456789abcdef", 200),
        ] {
            assert_eq!(token_status("/", Some(header)), wanted, "{header}");
            assert_eq!(token_status("/?prefix=a", Some(header)), wanted, "{header}");

            let elsewhere = if header.starts_with("Bearer") { 200 } else { 401 };
            assert_eq!(token_status("/map/a", Some(header)), elsewhere, "{header}");
        }
    }

    #[test]
    fn only_probes_need_no_token() {
        for target in ["/healthz", "/readyz"] {
            assert_eq!(token_status(target, None), 200);
        }

        for target in
            ["/", "/stats", "/metrics", "/peers", "/healthz/", "/readyz?k=a", "/map/healthz", "*"]
        {
            assert_eq!(token_status(target, None), 401, "{target}");
        }
    }
}
