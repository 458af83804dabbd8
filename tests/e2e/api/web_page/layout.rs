//! What matters on the web page is visible, on a phone and on a laptop.

use std::{fs, net::TcpListener};

use serde_json::{Map, json};

use super::{NodeList, WebHost};
use crate::harness::{
    browser::{Browser, key},
    lab,
};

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

#[test]
#[ignore = "make test-long"]
fn long_the_details_show_every_attribute_readably_on_a_phone() {
    lab::run(0, |_| {
        let mut attributes: Map<_, _> = (0..61).map(|number| (format!("key{number}"), json!("v"))).collect();
        attributes.insert("annotations.example.com/last-deployed-revision".to_owned(), json!("5f2c9e1"));
        attributes.insert("service".to_owned(), json!("checkout-frontend"));
        attributes.insert("spare".to_owned(), json!(""));
        let list = NodeList::new(&json!([{ "name": "a@h", "attributes": attributes }]));
        let web_host = list.watch();
        let browser = web_host.open("Healthy: 1 member");
        browser.resize(375, 700);
        browser.click(".tile");
        browser.wait_text("#drawer-body", "Reported by");
        wait_visible(&browser, "#drawer-close");
        browser.save_screenshot("details-phone");

        // An inline element has one rectangle for each of its lines.
        let shown = browser.value(
            "Object.fromEntries([...document.querySelectorAll('#drawer-body > .pairs > dd > span')]
                .filter((value) => value.getClientRects().length <= 1)
                .map((value) => [value.parentElement.previousElementSibling.textContent, value.textContent]))",
        );
        assert_eq!(shown, json!(attributes));
    });
}

#[test]
#[ignore = "make test-long"]
fn long_the_focus_never_goes_behind_the_details() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["a@h"]));
        let web_host = list.watch();
        let browser = web_host.open("Healthy: 1 member");

        for (width, height) in [(375, 700), (1280, 720)] {
            browser.resize(width, height);
            browser.click(".tile");
            browser.wait_text("#drawer-body", "Reported by");
            for _ in 0..5 {
                browser.press_with(key::SHIFT, key::TAB);
                browser.wait(
                    "[document.activeElement].every((element) => {
                        const { x, y, width, height } = element.getBoundingClientRect();
                        return element.contains(document.elementFromPoint(x + width / 2, y + height / 2));
                    })",
                );
            }
            browser.save_screenshot(&format!("focus-{width}"));
            browser.press(key::ESCAPE);
            browser.wait("document.activeElement.matches('.tile')");
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn long_the_summary_names_a_dead_member_first_and_has_a_line_for_each_cause() {
    lab::run(0, |_| {
        let mut nodes = Vec::from_iter((0..10).map(|number| json!(format!("a{number}@127.0.0.1"))));
        nodes.push(json!("z@127.0.0.2"));
        let list = NodeList::new(&nodes.into());
        let application = TcpListener::bind("127.0.0.2:9000").unwrap();
        let config = list.topology().replace("'none'", "{ tcp = { port = 9000 } }");
        let web_host = WebHost::start(&list.plugins, config);
        let browser = web_host.open("10 of 11 members not up");

        drop(application);
        browser.wait_text("#verdict", "11 of 11 members not up: z@127.0.0.2, ");
        browser.wait(
            "/^not up: z@127.0.0.2 .*connection/im.test(document.getElementById('causes').textContent)",
        );
        browser.save_screenshot("dead-first");
    });
}

#[test]
#[ignore = "make test-long"]
fn long_many_missing_members_take_a_few_lines() {
    lab::run(0, |_| {
        let list = NodeList::new(&(0..500).map(|number| format!("app@h{number}")).collect());
        let mut web_host = WebHost::start(&list.plugins, list.topology() + "prune.after = '4m'");
        let browser = web_host.open("Healthy: 500 members");

        list.set(&(0..300).map(|number| format!("app@h{number}")).collect());
        browser.wait_text("#verdict", "t least 100 members no longer reported");
        list.set(&(0..500).map(|number| format!("app@h{number}")).collect());
        browser.wait_text("#verdict", "Healthy: 500 members");

        web_host.host.terminate();
        fs::remove_file(list.path()).unwrap();
        web_host.host.restart_with_state();
        browser.wait_text("#topologies", "Missing: 500 members (app@h");
        browser.wait_text("#topologies", "and 497 more");
        browser.wait("document.getElementById('topologies').offsetHeight < 400");
        browser.save_screenshot("missing-many");
    });
}
