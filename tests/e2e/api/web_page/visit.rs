//! The web page as an operator uses it: with the mouse, by keyboard, and while the daemon does not respond.

use std::{
    net::TcpStream,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use super::WebHost;
use crate::harness::{
    browser::{Browser, key},
    host::Host,
    lab,
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";
const BOB: &str = "bob@127.0.0.1";
const CAROL: &str = "carol@127.0.0.1";
/// With this heartbeat time-out, a killed node stays a member in the state `down` until the end of the test.
const LONG_TIMEOUT: &str = "heartbeat_interval = \"200ms\"\nheartbeat_timeout = \"1h\"";

/// A node: its daemon, and the service that other daemons connect to.
struct Node {
    host: Host,
    service: Option<Service>,
}

/// Accepts connections and keeps them open, until this value is dropped.
struct Service {
    port: u16,
    is_stopping: Arc<AtomicBool>,
    accepting: Option<thread::JoinHandle<()>>,
}

impl Service {
    fn start(port: u16) -> Self {
        let listener = test_support::listen(port);
        let port = listener.local_addr().unwrap().port();
        let is_stopping = Arc::new(AtomicBool::new(false));
        let should_stop = Arc::clone(&is_stopping);
        let accepting = thread::spawn(move || {
            let mut connections = Vec::new();
            while !should_stop.load(Ordering::SeqCst) {
                connections.push(listener.accept().unwrap());
            }
        });
        Self { port, is_stopping, accepting: Some(accepting) }
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        // This wakes the thread. It fails if a daemon's connection has already done that.
        let _woken = TcpStream::connect(("127.0.0.1", self.port));
        self.accepting.take().unwrap().join().unwrap();
    }
}

impl Node {
    fn start(lan: &Lan, name: &str) -> Self {
        let service = Service::start(0);
        let node_options = format!(
            "addresses = [\"127.0.0.1:{}\"]\nattributes = {{ zone = \"eu-1\" }}\n[topologies.lan]\n",
            service.port
        );
        let config = lan.config(name, LONG_TIMEOUT).replace("[topologies.lan]\n", &node_options);
        Self { host: lan.start_with(config), service: Some(service) }
    }

    fn kill(&mut self) {
        self.host.kill();
        self.service = None;
    }
}

fn alice(lan: &Lan) -> WebHost {
    let connect = "connect = { tcp = { port = 1, hold = true } }\nopts = { retry = { first = \"50ms\", cap = \"200ms\" } }";
    WebHost::start(&lan.plugins, lan.config(ALICE, LONG_TIMEOUT).replace("connect = \"none\"", connect))
}

/// The page shows new members, and one that is killed and returns, without a reload.
fn joins_and_leaves(browser: &Browser, lan: &Lan, bob: &mut Node) {
    browser.wait_text("#summary", "Healthy: 3 members, all up");
    assert_eq!(browser.count(".tile"), 3);
    assert_eq!(
        browser.count(".tile[data-state=up][data-connection=up]"),
        2,
        "the other two members are connected"
    );
    browser.wait_text("#topologies .card", "gossip → tcp");
    assert!(browser.value("document.title").as_str().unwrap().starts_with('✓'));
    browser.save_screenshot("visit-whole");

    // Only the service ends. The heartbeats of its daemon go on, and cause the attempts that fail.
    bob.service = None;
    browser.wait_text("#summary", &format!("1 of 3 members not up: {BOB}"));
    browser.wait("document.querySelector('.tile[data-name^=bob]').dataset.state === 'down'");
    browser.wait_text(".tile[data-name^=bob]", "down for");
    browser.wait_text("#events li[data-kind=node_down]", BOB);
    browser.wait_text("#events li[data-kind=connect_failed]", BOB);
    browser.save_screenshot("visit-down");

    bob.kill();
    *bob = Node::start(lan, BOB);
    browser.wait_text("#summary", "Healthy: 3 members, all up");
    browser.wait_text("#events li[data-kind=node_up]", BOB);
}

/// After `/`, typed text goes to the filter. Escape clears the filter.
fn filter(browser: &Browser) {
    browser.press("/carol zone=eu-1");
    assert_eq!(browser.value("document.activeElement.id"), "filter");
    browser.wait("document.querySelectorAll('.tile').length === 1");
    assert_eq!(browser.value("document.querySelector('.tile').dataset.name"), CAROL);
    browser.press(key::ESCAPE);
    browser.wait("document.querySelectorAll('.tile').length === 3");
    browser.press("no such member");
    browser.wait_text("#empty", "No member matches");
    browser.press(key::ESCAPE);
    browser.wait("document.querySelectorAll('.tile').length === 3");
    browser.click("#states [data-state=up]");
    browser.wait("document.querySelectorAll('.tile').length === 0");
    browser.click("#states [data-state=up]");
    browser.wait("document.querySelectorAll('.tile').length === 3");
}

/// Arrow keys select a member, Enter opens its details, and Escape closes them. Open details follow the
/// selection.
fn keyboard(browser: &Browser) {
    let focused = || browser.value("document.activeElement.dataset.name");
    browser.run("document.getElementById('filter').focus()");
    browser.press(key::DOWN);
    assert_eq!(focused(), ALICE);
    browser.press(key::DOWN);
    assert_eq!(focused(), BOB, "in the next topology");
    browser.press(key::RIGHT);
    assert_eq!(focused(), CAROL);
    browser.press(key::HOME);
    browser.press(key::RIGHT);
    assert_eq!(focused(), BOB);
    browser.press(key::ENTER);
    browser.wait_text("#drawer-name", BOB);
    assert_eq!(browser.count("#drawer:focus-within"), 1);
    browser.wait_text("#drawer-body", "Reported by");
    browser.wait_text("#drawer-body .fact-box", "lan");
    browser.wait_text("#drawer-body", "tcp: up");
    browser.wait_text("#drawer-body .attempts", "Connection refused");
    browser.save_screenshot("visit-explained");
    browser.press(key::RIGHT);
    browser.wait_text("#drawer-name", CAROL);
    browser.press(key::ESCAPE);
    browser.wait("document.getElementById('drawer').hidden");
    assert_eq!(focused(), CAROL, "the focus returns to the member");
    // Each group of members is one tab stop, so Tab moves to the next panel.
    browser.press(key::TAB);
    assert_ne!(browser.value("document.activeElement.className"), "tile");

    browser.run("globalThis.link = document.querySelector('#events .node-name'); link.focus()");
    browser.press(key::ENTER);
    assert_eq!(browser.count("#drawer:focus-within"), 1);
    browser.press(key::ESCAPE);
    assert_eq!(browser.value("document.activeElement === link"), true, "the focus returns to the event");

    browser.press("?");
    browser.wait("document.getElementById('help').open");
    browser.press(key::ESCAPE);
    browser.wait("!document.getElementById('help').open");
}

/// The table shows the same members, can be sorted by column, and can be used by keyboard.
fn table(browser: &Browser) {
    browser.press("t");
    browser.wait("document.querySelectorAll('#rows .row:not([hidden])').length === 3");
    assert_eq!(browser.value("document.querySelector('#rows .row').dataset.name"), ALICE);
    for sorted in ["ascending", "descending"] {
        let first = "[...document.querySelectorAll('#rows .row')].sort((a, b) => a.ariaRowIndex - b.ariaRowIndex)[0].dataset.name";
        let expected = if sorted == "ascending" { ALICE } else { CAROL };
        if sorted == "descending" {
            browser.click("#thead [role=columnheader]:nth-child(2) button");
        }
        assert_eq!(browser.value("document.querySelector('[aria-sort]').getAttribute('aria-sort')"), sorted);
        assert_eq!(browser.value(first), expected);
    }
    browser.run("document.getElementById('table').focus()");
    browser.press(&[key::HOME, key::DOWN, key::ENTER].concat());
    browser.wait_text("#drawer-name", BOB);
    assert_eq!(browser.count("#drawer:focus-within"), 1);
    browser.save_screenshot("visit-table");
    browser.press(key::RIGHT);
    browser.wait_text("#drawer-name", ALICE);
    browser.press(key::ESCAPE);
    assert_eq!(browser.value("document.activeElement.id"), "table");
    browser.wait("document.getElementById('drawer').hidden");
    browser.press("m");
    browser.wait("!document.getElementById('map').hidden");
}

/// While the event list is paused, it does not change. Afterwards, it shows all events.
fn pause(browser: &Browser, bob: &mut Node, lan: &Lan) {
    browser.press("p");
    let shown = browser.count("#events li");
    bob.kill();
    browser.wait_text("#summary", "not up");
    browser.wait_text("#pause", "new");
    assert_eq!(browser.count("#events li"), shown);
    browser.press("p");
    browser.wait(&format!("document.querySelectorAll('#events li').length > {shown}"));
    browser.run("const filter = document.getElementById('events-filter'); filter.value = 'node_down bob'; filter.dispatchEvent(new Event('input'))");
    browser.wait(
        "[...document.querySelectorAll('#events li')].every((row) => row.dataset.kind === 'node_down')",
    );
    browser.run("const filter = document.getElementById('events-filter'); filter.value = ''; filter.dispatchEvent(new Event('input'))");
    *bob = Node::start(lan, BOB);
    browser.wait_text("#summary", "Healthy");
}

/// The page uses the theme of the system until the operator chooses one, and fits on a phone.
fn themes(browser: &Browser) {
    let brightness = || {
        let colour = browser.value("getComputedStyle(document.body).backgroundColor");
        let numbers = colour.as_str().unwrap().trim_matches(|c: char| !c.is_ascii_digit()).to_owned();
        numbers.split(", ").map(|number| number.parse::<u32>().unwrap()).sum::<u32>()
    };
    browser.prefer("prefers-color-scheme", "dark");
    assert!(brightness() < 150);
    browser.save_screenshot("visit-dark");
    browser.click("#theme");
    assert!(brightness() > 600, "the operator chose the light theme");
    browser.click("#theme");
    browser.prefer("prefers-color-scheme", "light");
    assert!(brightness() < 150, "the operator chose the dark theme");
    browser.click("#theme");
    assert!(brightness() > 600);
    browser.prefer("prefers-reduced-motion", "reduce");
    assert_eq!(browser.value("getComputedStyle(document.getElementById('drawer')).animationName"), "none");

    browser.resize(375, 800);
    browser.wait("innerWidth === 375");
    browser.wait("document.documentElement.scrollWidth <= 375");
    browser.save_screenshot("visit-phone");
    browser.resize(1440, 1000);
}

/// If the daemon does not respond, the page shows its last state with the time, and reconnects on its own.
fn disconnected(browser: &Browser, alice: &mut WebHost) {
    browser.run("globalThis.isSamePage = true");
    alice.host.kill();
    browser.wait("document.documentElement.classList.contains('lost')");
    browser.wait_text("#banner", "Disconnected from cluster-host. This page shows the state of");
    browser.wait_text("#facts", "as of");
    browser.wait_text("#banner-when", "Next attempt");
    assert_eq!(browser.count(".tile"), 3, "the last state stays visible");
    assert!(browser.value("document.title").as_str().unwrap().starts_with('?'));
    browser.save_screenshot("visit-lost");
    alice.host.restart();
    alice.wait_ready();
    browser.wait("!document.documentElement.classList.contains('lost')");
    browser.wait_text("#summary", "Healthy: 3 members, all up");
    browser.wait("document.getElementById('banner').hidden");
    assert_eq!(browser.value("globalThis.isSamePage"), true, "the page was not reloaded");
    // After the restart, the daemon has another epoch, so the page receives a resync event.
    browser.wait_text("#events", "has ended");
    alice.wait_shown(browser);
}

#[test]
#[ignore = "make test-long"]
fn long_the_page_shows_changes_and_works_by_mouse_and_keyboard() {
    lab::run(0, |_| {
        let lan = Lan::new();
        let mut alice = alice(&lan);
        let browser = Browser::start();
        browser.open(&alice.address());
        browser.wait_text("#summary", "Healthy: 1 member, up");
        let mut bob = Node::start(&lan, BOB);
        let _carol = Node::start(&lan, CAROL);
        joins_and_leaves(&browser, &lan, &mut bob);
        filter(&browser);
        keyboard(&browser);
        table(&browser);
        pause(&browser, &mut bob, &lan);
        themes(&browser);
        disconnected(&browser, &mut alice);
        assert_eq!(browser.errors(), [""; 0]);
    });
}
