//! The head of an HTTP request: its method, target and headers.

use std::borrow::Cow;

/// A view of the head, which stays in the server's buffer.
pub struct Head<'a> {
    pub method: &'a str,
    /// The request target as it was sent, such as `/map?k=a%2Fb`.
    pub target: &'a str,
    /// Looks up a header by its name. Repeated headers are joined with commas.
    pub header: &'a dyn Fn(&'static str) -> Option<Cow<'a, str>>,
}

/// The parts of a request target, still percent-encoded.
pub(crate) struct TargetParts<'a> {
    /// Only a target in absolute form, such as `http://localhost/map`, has an authority
    /// (RFC 9112, section 3.2.2).
    pub authority: Option<&'a str>,
    pub path: &'a str,
    pub query: &'a str,
}

impl<'a> Head<'a> {
    pub(crate) fn header(&self, name: &'static str) -> Option<Cow<'a, str>> {
        (self.header)(name)
    }

    pub(crate) fn is_get_or_head(&self) -> bool {
        matches!(self.method, "GET" | "HEAD")
    }

    pub(crate) fn split_target(&self) -> TargetParts<'a> {
        let (before_query, query) = self.target.split_once('?').unwrap_or((self.target, ""));
        let Some(after_scheme) = strip_http_scheme(before_query) else {
            return TargetParts { authority: None, path: before_query, query };
        };

        let (authority, path) = match after_scheme.find('/') {
            Some(slash) => after_scheme.split_at(slash),
            None => (after_scheme, "/"),
        };
        TargetParts { authority: Some(authority), path, query }
    }
}

fn strip_http_scheme(url: &str) -> Option<&str> {
    let (scheme, rest) = url.split_at_checked("http://".len())?;
    scheme.eq_ignore_ascii_case("http://").then_some(rest)
}
