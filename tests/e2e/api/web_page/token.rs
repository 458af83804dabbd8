//! The web page of a daemon that requires a token.

use std::{
    fs::{self, Permissions},
    io::{self, BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    thread,
};

use serde_json::json;

use super::{IS_LIVE, NodeList, WebHost};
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

/// The page requests the token until it is correct, and keeps it when the tab is reloaded. Here, a proxy in front of
/// the daemon checks it.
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

const FIRST: &str = "0123456789abcdef";
const SECOND: &str = "fedcba9876543210";

fn write_token(file: &Path, token: &str) {
    let new = file.with_extension("new");
    fs::write(&new, token).unwrap();
    fs::set_permissions(&new, Permissions::from_mode(0o400)).unwrap();
    fs::rename(new, file).unwrap();
}

/// Starts a daemon that requires the token [`FIRST`], and opens its page.
fn open_protected(list: &NodeList, file: &Path) -> (WebHost, Browser) {
    write_token(file, FIRST);
    let web_host = WebHost::start(&list.plugins, format!("api.token_file = {file:?}\n{}", list.topology()));
    let browser = Browser::start();
    browser.open(&web_host.address());
    (web_host, browser)
}

/// Waits for the dialog with this message, and pastes a text into it.
#[track_caller]
fn paste(browser: &Browser, message: &str, text: &str) {
    browser.wait_text("#token[open] #token-why", message);
    browser.run(&format!("document.getElementById('token-value').value = {}", json!(text)));
    browser.press(key::ENTER);
}

#[test]
#[ignore = "make test-long"]
fn long_the_page_asks_again_when_its_token_is_revoked() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["a@h"]));
        let file = list.directory.path().join("token");
        let (_web_host, browser) = open_protected(&list, &file);
        paste(&browser, "no token", FIRST);
        browser.wait(IS_LIVE);

        write_token(&file, SECOND);
        browser.wait(&format!("document.getElementById('token').open && !({IS_LIVE})"));
        assert_eq!(browser.value("sessionStorage.length"), 0);
        paste(&browser, "the token is invalid", SECOND);
        browser.wait(IS_LIVE);
    });
}

#[test]
#[ignore = "make test-long"]
fn long_a_text_that_cannot_be_a_token_gets_a_message_and_another_try() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["a@h"]));
        let (_web_host, browser) = open_protected(&list, &list.directory.path().join("token"));

        paste(&browser, "no token", &format!("“{FIRST}”"));
        paste(&browser, "curly quotes", &"x".repeat(20_000));
        // Unlike a curly quote, a browser would send this character, and the daemon would refuse the header.
        paste(&browser, "too long", &format!("«{FIRST}»"));
        paste(&browser, "only ASCII", FIRST);
        browser.wait(IS_LIVE);
        assert_eq!(browser.errors(), [""; 0]);
    });
}
