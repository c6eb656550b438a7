//! Who may make a request: bearer tokens, and protection from other sites in a browser.

use crate::api::encoding::base64;
use crate::api::request::Head;
use crate::api::response::Response;
use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};

/// Requires one of the `tokens` (RFC 6750), except from probes.
///
/// The status page also takes a token as a Basic password (RFC 7617). No other route does, because
/// a browser attaches a remembered password even to requests made by other sites.
pub fn check_token<'a>(
    head: &Head<'_>,
    tokens: impl IntoIterator<Item = &'a [u8]>,
) -> Result<(), Response> {
    if matches!(head.target, "/healthz" | "/readyz") {
        return Ok(());
    }
    let header = (head.header)("Authorization");
    let is_page = head.target == "/";
    let given = header.as_deref().and_then(|header| {
        let (scheme, given) = header.split_once(' ')?;
        let given = given.trim_start_matches(' ');
        if scheme.eq_ignore_ascii_case("Bearer") {
            return Some(given.as_bytes().to_vec());
        }
        // The user name is ignored.
        let is_password = is_page && scheme.eq_ignore_ascii_case("Basic");
        let pair = is_password.then(|| base64::decode(given))??;
        let colon = pair.iter().position(|byte| *byte == b':')?;
        Some(pair[colon + 1..].to_vec())
    });
    let challenge = Some(if is_page { "Basic realm=\"gossip-sidecar\"" } else { "Bearer" });
    let refuse = |reason| Err(Response { challenge, ..Response::problem(401, reason) });
    let Some(given) = given else {
        return refuse("no token: Authorization: Bearer TOKEN, with a line of API_TOKEN_FILE");
    };
    // No early exit, so that timing does not reveal which token matched.
    let is_accepted = tokens.into_iter().fold(false, |any, token| any | is_equal(&given, token));
    if is_accepted { Ok(()) } else { refuse("wrong token: it must be a line of API_TOKEN_FILE") }
}

/// Compares in a time that depends only on the lengths.
fn is_equal(one: &[u8], other: &[u8]) -> bool {
    let differing = one.iter().zip(other).fold(0, |bits, (one, other)| bits | (one ^ other));
    std::hint::black_box(differing) == 0 && one.len() == other.len()
}

/// Refuses requests that another site may have made through a browser and a forwarded port.
///
/// `Origin` and `Sec-Fetch-Site` reveal most. After DNS rebinding only `Host` does, so it must be
/// an address, `localhost` or one of the `allowed` names. `None` allows any name.
pub fn check_origin(head: &Head<'_>, allowed: Option<&[String]>) -> Result<(), Response> {
    let host = (head.header)("Host");
    if host.as_ref().is_some_and(|host| host.contains(',')) {
        return Err(Response::problem(400, "more than one Host: send it once"));
    }
    let (authority, ..) = head.split_target();
    let mut hosts = host.as_deref().into_iter().chain(authority);
    if allowed.is_some_and(|allowed| !hosts.all(|host| is_ours(host, allowed))) {
        let reason =
            "foreign Host: only addresses, localhost and the names in ALLOWED_HOSTS are served";
        return Err(Response::problem(403, reason));
    }
    let is_foreign = |origin: Cow<'_, str>| {
        let authority = origin.split_once("://").map(|(_, authority)| authority);
        !authority.is_some_and(|it| host.as_ref().is_some_and(|host| it.eq_ignore_ascii_case(host)))
    };
    let has = |name, value: &str| (head.header)(name).is_some_and(|it| it == value);
    // Any site may link to the status page, since it cannot read what the link opens.
    let is_link = || has("Sec-Fetch-Mode", "navigate") && has("Sec-Fetch-Dest", "document");
    let is_link_to_page = || head.method == "GET" && head.target == "/" && is_link();
    let is_cross_site = has("Sec-Fetch-Site", "cross-site") && !is_link_to_page();
    if (head.header)("Origin").is_some_and(is_foreign) || is_cross_site {
        return Err(Response::problem(403, "a page of another origin must not use this server"));
    }
    Ok(())
}

/// Whether a host, with or without a port, is an address, `localhost`, or one of the allowed names.
fn is_ours(host: &str, allowed: &[String]) -> bool {
    let (name, port) = host.split_once(':').unwrap_or((host, ""));
    let mut names = std::iter::once("localhost").chain(allowed.iter().map(|name| &**name));
    let has_name = names.any(|ours| name.eq_ignore_ascii_case(ours));
    // An IPv6 address is bracketed even without a port.
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    (has_name && port.bytes().all(|byte| byte.is_ascii_digit()))
        || host.parse::<SocketAddr>().is_ok()
        || bracketed.unwrap_or(host).parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(target: &str, headers: &[(&str, &str)]) -> u16 {
        let header = |name: &'static str| {
            let found = headers.iter().filter(|(found, _)| found.eq_ignore_ascii_case(name));
            let values: Vec<&str> = found.map(|(_, value)| *value).collect();
            (!values.is_empty()).then(|| values.join(",").into())
        };
        let head = Head { method: "GET", target, header: &header };
        check_origin(&head, Some(&["map.example".to_owned()]))
            .map_or_else(|refusal| refusal.status, |()| 200)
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
            assert_eq!(status("/map", &[("Host", host)]), 200, "{host}");
            assert_eq!(status(&format!("http://{host}/map"), &[("Host", host)]), 200, "{host}");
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
            assert_eq!(status("/map", &[("Host", host)]), 403, "{host}");
            assert_eq!(
                status(&format!("http://{host}/map"), &[("Host", "localhost")]),
                403,
                "{host}"
            );
        }
        // Programs without a Host are no browsers.
        assert_eq!(status("/map", &[]), 200);
        assert_eq!(status("/map", &[("Host", "localhost"), ("Host", "localhost")]), 400);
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
            assert_eq!(status("/map", &headers), wanted, "{origin:?} {site:?}");
        }
        assert_eq!(
            status("/map", &[("Origin", "http://localhost")]),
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
            status(target, &headers)
        };
        assert_eq!(status("/", "navigate", "document", None), 200);
        for (target, mode, destination, origin) in [
            ("/map?k=a", "navigate", "document", None),
            ("/?k=a", "navigate", "document", None),
            ("/", "navigate", "iframe", None),
            ("/", "no-cors", "image", None),
            ("/", "cors", "empty", None),
            ("/", "no-cors", "document", None),
            // A form.
            ("/", "navigate", "document", Some("http://evil.example")),
        ] {
            assert_eq!(status(target, mode, destination, origin), 403, "{target} {destination}");
        }
    }

    const TOKENS: [&[u8]; 2] = [b"0123456789abcdef", b"another token of it"];

    fn token_status(target: &str, authorization: Option<&str>) -> u16 {
        let header = |name: &'static str| {
            authorization.filter(|_| name == "Authorization").map(Cow::Borrowed)
        };
        let head = Head { method: "GET", target, header: &header };
        check_token(&head, TOKENS).map_or_else(|refusal| refusal.status, |()| 200)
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
            // :0123456789abcdef, user:0123456789abcdef, user:another token of it
            ("Basic OjAxMjM0NTY3ODlhYmNkZWY=", 200),
            ("basic  dXNlcjowMTIzNDU2Nzg5YWJjZGVm", 200),
            ("Basic dXNlcjphbm90aGVyIHRva2VuIG9mIGl0", 200),
            // 0123456789abcdef, user:0123456789abcdeg
            ("Basic MDEyMzQ1Njc4OWFiY2RlZg==", 401),
            ("Basic dXNlcjowMTIzNDU2Nzg5YWJjZGVn", 401),
            ("Basic OjAxMjM0NTY3ODlhYmNkZWY", 401),
            ("Basic 0123456789abcdef", 401),
            ("Digest OjAxMjM0NTY3ODlhYmNkZWY=", 401),
            ("Bearer 0123456789abcdef", 200),
        ] {
            assert_eq!(token_status("/", Some(header)), wanted, "{header}");
            let elsewhere = if header.starts_with("Bearer") { 200 } else { 401 };
            assert_eq!(token_status("/map/a", Some(header)), elsewhere, "{header}");
        }
    }

    #[test]
    fn only_probes_need_none() {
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
