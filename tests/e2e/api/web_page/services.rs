//! The web page of a cluster in which instances have failed or are draining.

use serde_json::json;
use test_support::write_file;

use super::{NodeList, WebHost};
use crate::harness::{
    browser::Browser,
    host::{BASIC, Plugins, private_directory},
    lab,
};

#[test]
#[ignore = "make test-long"]
fn long_the_page_names_a_service_without_a_working_instance_and_shows_versions() {
    lab::run(0, |_| {
        let (plugins, directory) = (Plugins::with(&[BASIC]), private_directory());
        let mut config =
            "failure_detector.secret = 's'\nnode = { service = 'api', interface = 'lo' }\n".to_owned();
        // No daemon answers for `billing`.
        for (service, count, is_watched) in [("web", 295, false), ("billing", 4, true)] {
            let node = |it| json!({ "name": format!("{service}{it}@127.0.0.2"), "attributes": { "service": service } });
            let file = directory.path().join(service);
            write_file(&file, &json!(Vec::from_iter((0..count).map(node))).to_string());
            config = format!(
                "{config}[topologies.{service}]\nstrategy = 'file'\nconfig.path = {file:?}\nfailure_detector = {is_watched}\n"
            );
        }
        let (web_host, browser) = (WebHost::start(&plugins, config), Browser::start());
        browser.open(&web_host.address());
        browser.wait_text("#summary", "No instance of billing is up · 4 of 300");
        browser.wait_text("#services li", "billing 0 of 4 up");
        browser.wait_text("#services li", "Endpoints unknown");
        browser.wait_text("#services li:last-child", "Proxies receive 295 endpoints");
        browser.wait_text("#map [aria-label=billing] header", "0 of 4 instances up");
        assert_eq!(browser.count("[aria-label=\"Members of api\"] .tile[data-self]"), 1);
        assert_eq!(browser.value("document.getElementById('plugins-panel').open"), false);
        browser.save_screenshot("services-map");
        write_file(&web_host.host.config_file(), "not TOML");
        browser.wait_text("#warnings", "restart: the daemon would not start");
        browser.wait_text("#summary", "1 warning: restart");
        browser.save_screenshot("services-warning");
        browser.press("t");
        browser.wait_text("#rows .row", env!("CARGO_PKG_VERSION"));
        browser.save_screenshot("services");
    });
}

#[test]
#[ignore = "make test-long"]
fn long_a_drain_does_not_read_as_a_failure() {
    lab::run(0, |_| {
        let list = NodeList::new(&json!(["app@127.0.0.1", "app@127.0.0.2"]));
        let peer = list.start_peer("127.0.0.2");
        peer.members();
        let web_host = WebHost::start(&list.plugins, list.member("127.0.0.1"));
        let browser = web_host.open("Healthy: 2 members");

        assert!(peer.cli("drain").status.success());
        browser.wait_text("#events", "it is draining");

        let event = "[...document.querySelectorAll('#events li')].findLast((row) => row.textContent.includes('it is draining'))";
        assert_eq!(browser.value(&format!("{event}.querySelector('.kind').textContent")), "draining");
        let color = browser.value(&format!("getComputedStyle({event}.querySelector('.kind')).color"));
        assert_eq!(
            color,
            browser.value("getComputedStyle(document.querySelector('.tile[data-state=leaving] .why')).color")
        );
    });
}
