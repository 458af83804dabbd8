//! The web page in more tabs than the six connections that a browser opens to a server.

use serde_json::json;

use super::NodeList;
use crate::harness::{browser::Browser, lab};

const TABS: usize = 8;

/// Opens the page once more, and waits until it's there. `features` is the third argument of `window.open`.
fn open_another(browser: &Browser, features: &str) {
    browser
        .run(&format!("(globalThis.pages ??= [window]).push(open(location.href, '_blank', '{features}'))"));
    browser.wait("pages.at(-1).document.title.includes('Healthy: 1 member')");
}

#[test]
#[ignore = "make test-long"]
fn long_eight_visible_windows_all_follow_the_changes() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["a@h"]));
        let web_host = list.watch();
        let browser = web_host.open("Healthy: 1 member");
        for _ in 1..TABS {
            open_another(&browser, "popup");
        }

        list.set(&json!(["a@h", "b@h"]));
        browser.wait(
            "pages.every(({ document }) => !document.hidden && document.title.startsWith('✓ Healthy: 2'))",
        );
    });
}

#[test]
#[ignore = "make test-long"]
fn long_hidden_tabs_give_no_verdict_and_catch_up_when_they_are_shown() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["a@h"]));
        let web_host = list.watch();
        let browser = web_host.open("Healthy: 1 member");
        for _ in 1..TABS {
            open_another(&browser, "");
        }
        browser.wait("pages.slice(0, -1).every(({ document }) => document.title.includes('Paused'))");

        list.set(&json!(["a@h", "b@h"]));
        browser.wait("pages.at(-1).document.title.startsWith('✓ Healthy: 2')");

        browser.run("for (const page of pages.slice(1)) page.close()");
        browser.wait("document.title.startsWith('✓ Healthy: 2')");
        browser.wait_text("#events li[data-kind=node_up]", "b@h");
    });
}
