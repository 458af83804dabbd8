//! What matters on the web page is visible, on a phone and on a laptop.

use std::fs;

use serde_json::json;

use super::NodeList;
use crate::harness::{browser::Browser, lab};

/// Waits until an element is within the window, with nothing in front of its corners.
#[track_caller]
fn wait_visible(browser: &Browser, selector: &str) {
    browser.wait(&format!(
        "[document.querySelector({selector:?})].every((element) => {{
            const {{ left, right, top, bottom, height }} = element.getBoundingClientRect();
            const corners = [[left + 4, top + 4], [right - 4, bottom - 4]];
            return height > 0 && corners.every(([x, y]) => element.contains(document.elementFromPoint(x, y)));
        }})"
    ));
}

#[test]
#[ignore = "make test-long"]
fn long_a_members_details_do_not_hide_the_banner() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["a@h"]));
        let web_host = list.watch();
        let browser = web_host.open("Healthy: 1 member");
        browser.resize(375, 700);
        browser.click(".tile");
        browser.wait_text("#drawer-body", "Reported by");

        web_host.host.terminate();
        browser.wait_text("#banner", "Disconnected");
        for (width, height) in [(375, 700), (1280, 720)] {
            browser.resize(width, height);
            wait_visible(&browser, "#banner");
            wait_visible(&browser, "#drawer-close");
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn long_the_summary_says_why_a_topology_fails() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["a@h"]));
        let web_host = list.watch();
        let browser = web_host.open("Healthy: 1 member");
        browser.resize(375, 700);

        fs::remove_file(list.path()).unwrap();
        browser.wait_text("#summary", "nodes.json: the file does not exist");
        wait_visible(&browser, "#summary");

        list.set(&json!(["a@h"]));
        browser.wait_text("#summary", "Healthy: 1 member");
        assert!(!browser.text("#summary").contains("does not exist"));
    });
}
