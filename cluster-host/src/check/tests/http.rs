//! What an HTTP check sends, and how it explains a failure.

use std::io::Write as _;

use test_support::server::Authority;

use super::*;

/// Starts an application that redirects to HTTPS, unless a proxy says that TLS was used.
fn forcing_https() -> Server {
    Server::http(|request| {
        let path = request.line.trim_start_matches("GET ");
        let redirect = |location: &str| Reply::new(301, "").header("location", location);
        let is_forwarded = request.headers.get("x-forwarded-proto").is_some_and(|it| it == "https");
        match path {
            "/elsewhere" => redirect("https://shop.example/login"),
            "/healthy" if is_forwarded => Reply::ok(""),
            "/broken" | "/login" | "/slash/" if is_forwarded => Reply::new(503, ""),
            "/moved" if is_forwarded => redirect("/broken"),
            "/named" if is_forwarded => redirect(&format!("https://{}/broken", request.headers["host"])),
            "/portless" if is_forwarded => redirect("https://127.0.0.1/broken"),
            "/guarded" if is_forwarded => redirect("https://accounts.example/login"),
            "/slash" if is_forwarded => redirect("/slash/"),
            "/slash" => redirect("https://shop.example/slash/"),
            _ => redirect(&format!("https://shop.example{path}")),
        }
    })
}

#[tokio::test]
async fn an_application_that_forces_https_is_asked_again_as_a_proxy_would() {
    let server = forcing_https();
    let ask = async |path| outcome(&format!("check.http = {:?}", server.url(path))).await;

    for path in ["/broken", "/moved", "/named", "/portless", "/slash"] {
        assert!(ask(path).await.contains("HTTP status 503"), "{path}");
    }
    for path in ["/healthy", "/always", "/guarded", "/elsewhere"] {
        assert_eq!(ask(path).await, "passes", "{path}");
    }
}

#[tokio::test]
async fn a_check_accepts_any_content_unless_its_headers_say_otherwise() {
    for (option, expected) in [("", "*/*"), ("check.headers.Accept = 'text/plain'", "text/plain")] {
        let server = Server::http(|_| Reply::ok(""));
        outcome(&format!("check.http = {:?}\n{option}", server.url("/"))).await;
        assert_eq!(server.requests()[0].headers["accept"], expected);
    }
}

#[tokio::test]
async fn a_failure_names_its_cause_and_advises_no_option_that_is_already_set() {
    let (authority, directory) = (Authority::generate(), tempfile::tempdir().unwrap());
    let [own, other] = [authority.pem(), Authority::generate().pem()].map(|pem| {
        let file = tempfile::NamedTempFile::new_in(&directory).unwrap().keep().unwrap().1;
        fs::write(&file, pem).unwrap();
        format!("check.ca_file = {file:?}")
    });
    let tls = Server::https(authority.server("shop.example"), |_| Reply::ok(""));
    let mutual = Server::https(authority.server_for_clients("shop.example"), |_| Reply::ok(""));
    let plain = Server::raw(|mut stream| {
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")?;
        std::io::copy(&mut stream, &mut std::io::sink()).map(drop)
    });
    let denying = Server::http(|_| Reply::new(401, ""));
    let skip = "check.tls_skip_verify = true";

    for (url, options, cause, not_advised) in [
        (tls.url("/"), other.as_str(), "UnknownIssuer", "set `check.ca_file`"),
        (tls.url("/"), &own, "set `check.headers.host`", "ca_file"),
        (tls.url("/"), &format!("{own}\ncheck.headers.Host = 'a.example'"), "not valid for name", "set `"),
        (mutual.url("/"), skip, "client certificate", "tls_skip_verify"),
        (tls.url("/").replace("https:", "http:"), "", "with https://", "ca_file"),
        (plain.url("/").replace("http:", "https:"), skip, "write http://", "tls_skip_verify"),
        (denying.url("/"), "", "set the `check.headers`", "ca_file"),
        (denying.url("/"), "check.headers.authorization = 'Bearer old'", "401", "set the"),
    ] {
        let text = outcome(&format!("check.http = {url:?}\n{options}")).await;
        assert!(text.contains(cause) && !text.contains(not_advised), "{url} with {options}: {text}");
    }
}

#[tokio::test]
async fn checks_that_trust_the_same_certificates_share_them_and_reread_them_after_a_failure() {
    let (checker, directory) = (Checker::start().unwrap(), tempfile::tempdir().unwrap());
    let file = directory.path().join("ca.pem");
    let [old, new] = [(); 2].map(|()| Authority::generate());
    let servers = [&old, &old, &new].map(|it| Server::https(it.server("127.0.0.1"), |_| Reply::ok("")));
    let [mut first, mut second, mut renewed] = servers.each_ref().map(|server| {
        let node = node_with(&format!(
            "check = {{ http = {:?}, ca_file = {file:?}, timeout = '1m' }}",
            server.url("/")
        ));
        let target = probe::Target::new(node.check.clone().unwrap(), &node);
        probe::Probe::new(&target, time_limit::Question::Health, &checker)
    });

    fs::write(&file, old.pem()).unwrap();
    assert_eq!(first.attempt().await.result, Ok(()));
    fs::write(&file, new.pem()).unwrap();
    assert_eq!(second.attempt().await.result, Ok(()), "only the first check has read the file");

    renewed.attempt().await.result.unwrap_err();
    assert_eq!(renewed.attempt().await.result, Ok(()));
}
