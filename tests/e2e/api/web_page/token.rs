//! The web page of a daemon that requires a token. Here, a proxy in front of the daemon checks the token.

use std::{
    io::{self, BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    thread,
};

use super::WebHost;
use crate::harness::{
    browser::{Browser, key},
    host::Plugins,
    lab,
};

const TOKEN: &str = "a right one";
const UNAUTHORIZED: &str = r#"{"title":"Unauthorized","status":401,"detail":"the request has no token"}"#;

/// Handles one request. Without the token, requests to the API receive status 401; all others are forwarded
/// to the daemon.
fn forward(mut browser: TcpStream, port: u16) -> io::Result<()> {
    let mut head = String::new();
    let mut request = BufReader::new(browser.try_clone()?);
    while !head.ends_with("\r\n\r\n") {
        if request.read_line(&mut head)? == 0 {
            return Ok(());
        }
    }
    let has_token =
        head.lines().any(|line| line.eq_ignore_ascii_case(&format!("authorization: Bearer {TOKEN}")));
    if head.starts_with("GET /v1/") && !has_token {
        return write!(
            browser,
            "HTTP/1.1 401 Unauthorized\r\ncontent-type: application/problem+json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{UNAUTHORIZED}",
            UNAUTHORIZED.len()
        );
    }
    let mut host = TcpStream::connect(("127.0.0.1", port))?;
    host.write_all(head.replace("Connection: keep-alive", "Connection: close").as_bytes())?;
    io::copy(&mut host, &mut browser).map(drop)
}

/// The page requests the token until it is correct, and keeps it when the tab is reloaded.
#[test]
#[ignore = "make test-long"]
fn long_requests_the_token_until_it_is_correct() {
    lab::run(0, |_| {
        let plugins = Plugins::with(&[]);
        let web_host = WebHost::start(&plugins, "[node]\nname = \"alice@h\"\n".to_owned());
        let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}/", proxy.local_addr().unwrap());
        let port = web_host.port;
        thread::spawn(move || {
            for browser in proxy.incoming() {
                // When a tab is closed, the browser aborts its requests, so ignore errors.
                thread::spawn(move || forward(browser.unwrap(), port).ok());
            }
        });
        let browser = Browser::start();
        browser.open(&address);
        browser.wait("document.getElementById('token').open");
        browser.wait_text("#token-why", "the request has no token");
        browser.save_screenshot("token");
        // Without a token there is nothing to show, so Escape does not close the dialog.
        browser.press(key::ESCAPE);
        browser.wait("document.getElementById('token').open");
        browser.press(&["a wrong one", key::ENTER].concat());
        browser.wait(
            "document.getElementById('token').open && document.getElementById('token-value').value === ''",
        );
        browser.press(&[TOKEN, key::ENTER].concat());
        browser.wait_text("#summary", "Healthy: 1 member, up");
        browser.wait_text("#self", "alice@h");
        browser.open(&address);
        browser.wait_text("#summary", "Healthy: 1 member, up");
        assert_eq!(browser.value("document.getElementById('token').open"), false);
        assert_eq!(browser.errors(), [""; 0]);
    });
}
