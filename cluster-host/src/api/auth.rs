//! Access control for the API on a TCP port.
//!
//! Any web page open in a local browser can send requests to a loopback port. With DNS rebinding, where the page's host
//! name suddenly resolves to 127.0.0.1, it could also read the responses. The `Host` and `Origin` headers give such
//! requests away. On other ports, a browser sends its client certificate on behalf of any page, and only `Origin`
//! reveals which.

use std::{
    io,
    net::{IpAddr, Ipv6Addr},
};

use axum::{
    Extension,
    body::Body,
    extract::{Request, State},
    http::{
        HeaderMap, Method, Uri,
        header::{AUTHORIZATION, HOST, HeaderName, ORIGIN},
    },
    middleware::Next,
    response::Response,
};
use futures_util::StreamExt as _;

use super::{
    connections::{Admission, Client},
    problem::{Problem, ProblemKind},
    response::is_event_stream,
};
use crate::{clock, net::Access};

/// One listener's access rules.
#[derive(Debug, Clone)]
pub(super) struct Authenticator {
    pub(super) access: Access,
    /// Whether only this machine can reach the port.
    pub(super) is_loopback: bool,
}

/// Rejects cross-site requests.
pub(super) async fn check_host_and_origin(
    State(authenticator): State<Authenticator>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    authenticator.check_site(request.uri(), request.headers())?;
    Ok(next.run(request).await)
}

/// Rejects requests that lack a valid token, and writes if the port is read-only.
pub(super) async fn authorize(
    State(authenticator): State<Authenticator>,
    Extension(client): Extension<Client>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    authenticator.check_permission(request.method(), request.headers())?;
    *client.lock() = if authenticator.access.needs_credentials() {
        Admission::Protected
    } else {
        Admission::Admitted(clock::now().instant)
    };
    if authenticator.access.token.is_none() {
        return Ok(next.run(request).await);
    }

    let headers = request.headers().clone();
    let response = next.run(request).await;
    if is_event_stream(&response) {
        return Ok(response.map(|stream| authenticator.until_revoked(headers, stream)));
    }
    Ok(response)
}

impl Authenticator {
    /// Checks the request's token again before each chunk of a stream. Keep-alives are chunks too, so an idle stream
    /// ends as well. It ends with an error, so that the client can't mistake it for a complete response.
    fn until_revoked(self, headers: HeaderMap, stream: Body) -> Body {
        Body::from_stream(stream.into_data_stream().map(move |chunk| match self.check_token(&headers) {
            Ok(()) => chunk,
            Err(_refusal) => Err(axum::Error::new(io::Error::other("the token is no longer valid"))),
        }))
    }

    fn check_permission(&self, method: &Method, headers: &HeaderMap) -> Result<(), Problem> {
        self.check_token(headers)?;
        if method == Method::GET || method == Method::HEAD || self.access.allow_writes {
            return Ok(());
        }
        let help = if self.access.needs_credentials() {
            "use the Unix socket, or set allow_writes in [api]"
        } else {
            "use the Unix socket; with 'run --listen', add a second --listen unix:PATH"
        };
        Err(Problem::of(ProblemKind::ReadOnly, format!("{method} is not allowed on this port"))
            .with_help(help))
    }

    fn check_site(&self, uri: &Uri, headers: &HeaderMap) -> Result<(), Problem> {
        let host = single(headers, &HOST)?.unwrap_or_default();
        if self.is_loopback && !is_loopback(host) {
            return Err(forbidden(format!("Host {host:?} is not a loopback address")));
        }
        if let Some(authority) = uri.authority()
            && self.is_loopback
            && !is_loopback(authority.as_str())
        {
            return Err(forbidden(format!("{authority} is not a loopback address")));
        }
        let scheme = if self.access.tls.is_some() { "https://" } else { "http://" };
        match single(headers, &ORIGIN)? {
            None => Ok(()),
            Some(origin) if origin.strip_prefix(scheme).is_some_and(|o| o.eq_ignore_ascii_case(host)) => {
                Ok(())
            }
            Some(origin) => Err(forbidden(format!("Origin {origin:?} is another web site"))),
        }
    }

    fn check_token(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let Some(tokens) = &self.access.token else {
            return Ok(());
        };
        let denied = |why: &str| Problem::of(ProblemKind::Unauthorized, why);
        let header = single(headers, &AUTHORIZATION)?.ok_or_else(|| {
            denied("the request has no token").with_help("send the header Authorization: Bearer TOKEN")
        })?;
        let token = header.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let token =
            token.ok_or_else(|| denied("the header Authorization is not of the form Bearer TOKEN"))?.1.trim();
        match tokens.has(token) {
            Ok(true) => Ok(()),
            Ok(false) => Err(denied("the token is invalid")),
            // Only the operator may see the reason.
            Err(_unusable) => Err(Problem::of(ProblemKind::Unavailable, "the token cannot be checked")
                .with_help("read the log of the daemon")),
        }
    }
}

fn forbidden(detail: String) -> Problem {
    Problem::of(ProblemKind::Forbidden, detail)
}

/// Returns a header's value. A duplicate header is an error, because a proxy might have read the other value.
fn single<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, Problem> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (None, _) => Ok(None),
        (Some(value), None) => {
            value.to_str().map(Some).map_err(|_not_text| forbidden(format!("the header {name} is not ASCII")))
        }
        (Some(_), Some(_)) => Err(forbidden(format!("the header {name} occurs more than once"))),
    }
}

/// Whether `HOST[:PORT]` is a loopback address or `localhost`. DNS rebinding requires some other name.
fn is_loopback(authority: &str) -> bool {
    if let Some(rest) = authority.strip_prefix('[') {
        let Some((address, port)) = rest.split_once(']') else {
            return false;
        };
        return address.parse::<Ipv6Addr>().is_ok_and(|ip| ip.is_loopback())
            && (port.is_empty() || port.strip_prefix(':').is_some_and(is_port));
    }
    let host = match authority.split_once(':') {
        Some((host, port)) if is_port(port) => host,
        Some(_) => return false,
        None => authority,
    };
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_ipv4() && ip.is_loopback())
}

fn is_port(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit()) && text.parse::<u16>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(method: &Method, uri: &str, headers: &[(&str, &str)]) -> Option<u16> {
        let headers = headers.iter();
        let headers =
            headers.map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap()));
        let authenticator = Authenticator { access: Access::default(), is_loopback: true };
        let headers = headers.collect();
        let checked = authenticator.check_site(&uri.parse().unwrap(), &headers);
        let refusal = checked.and_then(|()| authenticator.check_permission(method, &headers)).err();
        refusal.map(|problem| problem.kind.status().as_u16())
    }

    #[test]
    fn requests_to_loopback_addresses_may_read() {
        let hosts =
            "localhost LOCALHOST:1 localhost:4444 127.0.0.1 127.0.0.1:4444 127.9.9.9:80 [::1] [::1]:4444";
        for host in hosts.split(' ') {
            let headers = [("host", host), ("origin", &format!("http://{host}"))];
            for method in [Method::GET, Method::HEAD] {
                assert_eq!(refused(&method, "/", &headers[..1]), None, "{host}");
                assert_eq!(refused(&method, "/", &headers), None, "{host}");
            }
            for method in [Method::POST, Method::PUT, Method::DELETE, Method::OPTIONS, Method::CONNECT] {
                assert_eq!(refused(&method, "/", &headers), Some(405), "{host}");
            }
        }
        assert_eq!(refused(&Method::GET, "http://localhost/", &[("host", "localhost")]), None);
    }

    #[test]
    fn requests_of_other_sites_are_rejected() {
        let hosts = "evil.example evil.example:4444 localhost.evil.example 127.0.0.1.evil.example localhost. \
                     localhost:+1 localhost:99999 127.0.0.1@evil.example 10.0.0.1:4444 0.0.0.0 [::] ::1 [::1 [::1]x \
                     [::ffff:127.0.0.1] user@localhost localhost:80:80 127.1 2130706433";
        for host in hosts.split(' ').chain([""]) {
            assert_eq!(refused(&Method::GET, "/", &[("host", host)]), Some(403), "{host}");
        }
        let origins =
            "null http://evil.example http://localhost:1 https://localhost http://localhost. localhost";
        for origin in origins.split(' ').chain([""]) {
            let headers = [("host", "localhost"), ("origin", origin)];
            assert_eq!(refused(&Method::GET, "/", &headers), Some(403), "{origin}");
        }
        for headers in [&[][..], &[("host", "localhost"), ("host", "localhost")]] {
            assert_eq!(refused(&Method::GET, "/", headers), Some(403), "{headers:?}");
        }
        assert_eq!(refused(&Method::GET, "http://evil.example/", &[("host", "localhost")]), Some(403));
    }
}
