//! What matters on the web page is visible, on a phone and on a laptop.

use std::fs;

use serde_json::json;

use super::{NodeList, WebHost};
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

#[test]
#[ignore = "make test-long"]
fn long_the_table_is_readable_at_1280_pixels() {
    lab::run(0, |_| {
        let list = NodeList::new(
            &json!([{ "name": "checkout@127.100.100.100", "addresses": ["127.100.100.100:1"] }]),
        );
        let config = list.topology().replace("'none'", "{ tcp = { port = 1 } }");
        let web_host = WebHost::start(&list.plugins, config);
        let browser = web_host.open("1 of 1 member not up");
        browser.resize(1280, 720);
        browser.press("t");
        browser.wait_text("#rows .row", "Connection refused");

        // This is the widest age. It's set and measured in one script, before the next tick can replace it.
        let cut_off = browser.run(
            "document.querySelector('#rows time').textContent = '119 min';
             const isCutOff = (it) => it.scrollWidth > it.clientWidth || it.scrollHeight > it.clientHeight;
             return [...document.querySelectorAll('#table, #table .row > :nth-last-child(-n + 2)')].filter(isCutOff).map((it) => it.textContent);",
        );
        assert_eq!(cut_off, json!([]));
    });
}
