//! The web page never shows old or unconfirmed data as current.

use std::{net::TcpListener, time::Duration};

use rustix::process::Signal;
use serde_json::json;
use test_support::{now, write_file};

use super::{IS_LIVE, NodeList, WebHost};
use crate::harness::{browser::Browser, lab, relay::Relay};

/// How soon the page has to notice a silent daemon: after six missed keep-alives.
const NOTICE_MAX: Duration = Duration::from_secs(20);

/// Checks a condition after every change of the document, so that the test can't miss a brief moment.
fn forbid(browser: &Browser, condition: &str) {
    browser.run(&format!(
        "globalThis.forbidden = [];
         new MutationObserver(() => ({condition}) && forbidden.push(document.body.innerText))
             .observe(document, {{ subtree: true, childList: true, attributes: true }});"
    ));
}

#[track_caller]
fn assert_nothing_forbidden(browser: &Browser) {
    assert_eq!(browser.value("forbidden.slice(0, 1)"), json!([]));
    assert_eq!(browser.errors(), [""; 0]);
}

/// Checks that a page whose daemon has just fallen silent says so in time.
#[track_caller]
fn assert_notices_silence(browser: &Browser) {
    let silent_since = now();
    browser.wait(&format!("!({IS_LIVE})"));
    assert!(silent_since.elapsed() < NOTICE_MAX, "live for {:?}", silent_since.elapsed());
    browser.wait_text("#banner:not([hidden])", "This page shows the state of");
    assert!(!browser.text("#summary").starts_with("Healthy"));
}

#[test]
#[ignore = "make test-long"]
fn long_old_members_are_not_live_after_a_restart_with_others() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["old@h1", "old@h2"]));
        let mut web_host = list.watch();
        let browser = web_host.open("Healthy: 2 members");
        web_host.host.terminate();
        browser.wait(&format!("!({IS_LIVE})"));
        forbid(&browser, &format!("{IS_LIVE} && document.querySelector('.tile[data-name^=old]')"));

        // This source never answers, so the new daemon holds back its members for 10 s.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", silent.local_addr().unwrap());
        let slow = format!("[topologies.slow]\nstrategy = 'http'\nconnect = 'none'\nconfig.url = '{url}'\n");
        write_file(&web_host.host.config_file(), &(list.topology() + &slow));
        list.set(&json!(["new@h3"]));
        web_host.host.restart();
        web_host.wait_ready();
        browser.run("document.getElementById('banner-now').click()");

        browser.wait(&format!("{IS_LIVE} && document.querySelector('.tile[data-name^=new]')"));
        assert_nothing_forbidden(&browser);
    });
}

#[test]
#[ignore = "make test-long"]
fn long_a_restored_member_is_not_healthy_until_it_answers() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["app@127.0.0.1", "app@127.0.0.2"]));
        let mut peer = list.start_peer("127.0.0.2");
        peer.members();
        let mut web_host = WebHost::start(&list.plugins, list.member("127.0.0.1"));
        let browser = web_host.open("Healthy: 2 members");
        web_host.host.terminate();
        peer.kill();
        browser.wait_text("#summary", "Disconnected");
        forbid(&browser, "document.getElementById('summary').textContent.startsWith('Healthy')");

        web_host.host.restart_with_state();
        browser.wait(IS_LIVE);
        assert_eq!(web_host.try_get("/v1/members").unwrap()["unconfirmed"], json!(["app@127.0.0.2"]));
        browser.wait_text("#summary", "1 of 2 members unconfirmed: app@127.0.0.2");
        assert_eq!(browser.count(".tile[data-name='app@127.0.0.2'][data-state=up]"), 0);
        browser.click(".tile[data-name='app@127.0.0.2']");
        browser.wait_text("#drawer-body .lead", "unconfirmed");
        browser.save_screenshot("unconfirmed");
        assert_nothing_forbidden(&browser);

        peer.restart_with_state();
        browser.wait_text("#summary", "Healthy: 2 members");
        browser.wait_text("#drawer-body .lead", "up for");
    });
}

#[test]
#[ignore = "make test-long"]
fn long_a_frozen_daemon_is_not_live() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["a@h"]));
        let web_host = list.watch();
        let browser = web_host.open("Healthy: 1 member");

        web_host.host.signal(Signal::STOP);
        assert_notices_silence(&browser);

        web_host.host.signal(Signal::CONT);
        browser.wait(IS_LIVE);
    });
}

#[test]
#[ignore = "make test-long"]
fn long_a_forwarded_port_whose_link_breaks_is_not_live_until_the_page_has_caught_up() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["old@h1", "old@h2"]));
        let web_host = list.watch();
        let relay = Relay::at("127.0.0.1", ([127, 0, 0, 1], web_host.port).into());
        let browser = Browser::start();
        browser.open(&format!("http://{}/", relay.address()));
        browser.wait_text("#summary", "Healthy: 2 members");

        let broken = relay.break_link();
        assert_notices_silence(&browser);
        list.set(&json!(["old@h1", "old@h2", "new@h3"]));
        web_host.host.wait_line("new@h3");
        forbid(&browser, &format!("{IS_LIVE} && !document.querySelector('.tile[data-name^=new]')"));
        browser.wait_text("#banner", "Disconnected from cluster-host");

        drop(broken);
        browser.wait(IS_LIVE);
        assert_nothing_forbidden(&browser);
    });
}

#[test]
#[ignore = "make test-long"]
fn long_the_page_is_not_live_while_it_cannot_refresh_a_panel() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["a@h"]));
        let web_host = list.watch();
        let browser = web_host.open("Healthy: 1 member");

        browser.block(&["*/v1/status"]);
        browser.wait_text("#summary", "Disconnected");

        browser.block(&[]);
        browser.wait(IS_LIVE);
    });
}
