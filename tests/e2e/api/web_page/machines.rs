//! The web page of a cluster whose machines each run several services. A machine is an address on the loopback network.

use std::{fs, net::TcpListener};

use serde_json::json;
use test_support::write_file;

use super::{NodeList, WebHost};
use crate::harness::{
    browser::{Browser, key},
    host::{Host, Launch, Plugins, outcome},
    lab::{self, tool},
};

const SERVICES: [&str; 4] = ["api", "exporter", "mail", "web"];

/// Three machines, and the page of the first.
struct Site {
    first: WebHost,
    others: [Host; 2],
    browser: Browser,
    /// What the check of the third machine's `web` connects to.
    application: Option<TcpListener>,
    _plugins: Plugins,
}

impl Site {
    fn start() -> Self {
        let config = |number: u8| {
            let address = format!("127.0.0.{number}");
            tool("ip", &["address", "replace", &format!("{address}/8"), "dev", "lo"], "");
            let mut lines = vec![format!(
                "cluster = 'shop'\nsecret = 'the secret of the tests'\nseeds = ['127.0.0.1']\nfailure_detector.bind = '{address}'"
            )];
            for (port, name) in (8080..).zip(SERVICES) {
                lines.push(format!("[services.{name}]\ninterface = '{address}'\nport = {port}"));
            }
            lines.extend((number == 3).then(|| "check.tcp = true".to_owned()));
            lines.join("\n")
        };
        let application = TcpListener::bind("127.0.0.3:8083").ok();
        let plugins = Plugins::with(&[]);
        let first = WebHost::start_with_socket(&plugins, config(1));
        let others = [2, 3].map(|number| {
            Host::start(Launch {
                config: config(number),
                plugins: plugins.path().to_owned(),
                ..Launch::default()
            })
        });
        let browser = first.open("Healthy: 15 members");
        Self { first, others, browser, application, _plugins: plugins }
    }

    #[track_caller]
    fn wait_causes(&self, lines: &[&str]) {
        self.browser.wait(&format!(
            "((lines, starts) => lines.length === starts.length && starts.every((it, at) => lines[at].startsWith(it)))\
             (document.getElementById('causes').textContent.split('\\n'), {})",
            json!(lines)
        ));
    }
}

#[track_caller]
fn run(host: &Host, command: &str) {
    let (code, out, errors) = outcome(&host.cli(command));
    assert_eq!(code, Some(0), "{command}: {out}{errors}");
}

#[test]
#[ignore = "make test-long"]
fn long_a_dead_daemon_is_one_cause_and_stays_above_a_later_failure() {
    lab::run(0, |_| {
        let mut site = Site::start();
        let exited = "the daemon on 127.0.0.2 has exited, so its 4 services are down";
        let failed = "not up: web@127.0.0.3 (down: its check fails";

        site.others[0].kill();
        site.wait_causes(&[exited]);
        site.application = None;
        site.wait_causes(&[exited, failed]);
        site.browser.save_screenshot("causes");

        let status = outcome(&site.first.host.cli("status")).1;
        let lines = Vec::from_iter(status.lines().filter_map(|line| line.strip_prefix("warn  members: ")));
        assert!(
            matches!(lines[..], [first, second] if first == exited && second.starts_with(failed)),
            "{status}"
        );

        site.browser.press("g");
        site.browser.wait_text("#map [aria-label='127.0.0.2'] header", "0 of 5 members up");
        site.browser.wait_text("#map [aria-label='127.0.0.3'] header", "4 of 5 members up");
        assert_eq!(site.browser.count("#map section"), 3);
        assert_eq!(site.browser.count("#map [aria-label='127.0.0.1'] .tile"), 5);
        site.browser.save_screenshot("machines");
    });
}

#[test]
#[ignore = "make test-long"]
fn long_a_hold_names_its_machine_and_its_reason_and_is_no_drain() {
    lab::run(0, |_| {
        let site = Site::start();
        let (browser, [second, third]) = (&site.browser, &site.others);

        run(third, "hold --instance mail --reason migration");
        run(third, "drain --instance api");
        site.wait_causes(&["mail@127.0.0.3 is held for maintenance: migration", "not up: api@127.0.0.3"]);
        browser.wait_text("#events [data-kind=held]", "held mail@127.0.0.3");
        browser.wait_text("#events [data-kind=draining]", "draining api@127.0.0.3");

        second.cli("hold --reason disk");
        site.wait_causes(&["the machine 127.0.0.2 is held for maintenance: disk", "mail@", "not up: api@"]);
        browser.save_screenshot("holds");

        second.kill();
        site.wait_causes(&[
            "the machine 127.0.0.2 is held for maintenance: disk (its daemon has exited)",
            "mail@",
            "not up: api@",
        ]);

        site.first.host.cli("hold --reason kernel");
        browser.wait_text("#causes", "127.0.0.1: this machine is held for maintenance: kernel");
        browser.save_screenshot("hold-here");
    });
}

#[test]
#[ignore = "make test-long"]
fn long_a_misspelled_key_is_shown_with_its_service_file_and_line() {
    lab::run(0, |_| {
        let site = Site::start();
        let directory = site.first.host.config_file().with_extension("services");
        fs::create_dir(&directory).unwrap();
        let file = directory.join("shop.toml");
        let place = format!("{}:2: prot: unknown key", file.display());

        write_file(&file, "interface = 'lo'\nprot = 80");
        site.wait_causes(&[&format!("the service shop isn't running: {place}")]);
        assert!(!site.browser.text("#summary").contains("Healthy"));
        site.browser.save_screenshot("typo");

        write_file(&file, "interface = 'lo'\nport = 80");
        site.browser.wait_text("#summary", "Healthy: 16 members");
        write_file(&file, "interface = 'lo'\nprot = 80");
        site.wait_causes(&[&format!("the service shop runs with its last good options: {place}")]);
    });
}

#[test]
#[ignore = "make test-long"]
fn long_a_large_cluster_works_with_the_filter_a_phone_and_the_keyboard() {
    lab::run(0, |_| {
        let node = |number: usize| {
            let service = format!("prometheus-exporter-{}", number % 60);
            json!({ "name": format!("{service}@10.100.200.{}", 100 + number / 60), "attributes": { "service": service } })
        };
        let list = NodeList::new(&(0..500).map(node).collect());
        let web_host = list.watch();
        let browser = web_host.open("Healthy: 500 members");
        browser.wait_text("#services-more", "and 10 more");

        browser.press("/exporter-7@10.100.200.103");
        browser.wait_text("#members-count", "1 of 500");
        assert_eq!(browser.count("#map section"), 1);
        browser.wait_text("#map header", "1 shown · 9 of 9 instances up");
        browser.save_screenshot("filtered-groups");
        browser.press(key::ESCAPE);

        browser.wait("document.querySelectorAll('#events .node-name').length > 90");
        browser.run("document.getElementById('events-filter').focus()");
        browser.press(&[key::TAB, key::DOWN, key::DOWN].concat());
        browser.wait("document.activeElement === document.querySelectorAll('#events .node-name')[1]");
        browser.save_screenshot("event-keys");
        browser.press(key::TAB);
        browser.wait("document.getElementById('services').contains(document.activeElement)");

        browser.click("#view-table");
        browser.resize(375, 740);
        browser.wait(
            "((cells) => cells.length > 5 && cells.every((it) => it.scrollWidth <= it.clientWidth && it.scrollHeight <= it.clientHeight + 2))\
             ([...document.querySelectorAll('#rows .row:not([hidden]) > :nth-child(2)')])",
        );
        browser.save_screenshot("phone-table");
    });
}
