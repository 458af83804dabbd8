//! A headless Chromium, controlled through the `WebDriver` protocol by Debian's `chromedriver`.
//!
//! Start it in a network namespace with only loopback: Chromium contacts servers of Google whatever its
//! options are.

use std::fs;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{
    Process, free_port,
    http::{Client, Request},
    tied, wait_until,
};

use super::lab;

/// Options that disable background activity.
const OPTIONS: [&str; 11] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-default-apps",
    // In containers, /dev/shm is small.
    "--disable-dev-shm-usage",
    "--force-color-profile=srgb",
];

/// `WebDriver` codes of keys that are not characters.
pub(crate) mod key {
    pub(crate) const ENTER: &str = "\u{e007}";
    pub(crate) const ESCAPE: &str = "\u{e00c}";
    pub(crate) const HOME: &str = "\u{e011}";
    pub(crate) const RIGHT: &str = "\u{e014}";
    pub(crate) const DOWN: &str = "\u{e015}";
    pub(crate) const TAB: &str = "\u{e004}";
    pub(crate) const SHIFT: &str = "\u{e008}";
}

/// A browser with one window. It ends when this value is dropped.
pub(crate) struct Browser {
    _driver: Process,
    client: Client,
    session: String,
    _profile: TempDir,
}

impl Browser {
    pub(crate) fn start() -> Self {
        let profile = tempfile::tempdir().unwrap();
        let port = free_port();
        let mut options: Vec<String> = OPTIONS.map(str::to_owned).into();
        options.push(format!("--user-data-dir={}", profile.path().join("profile").display()));
        let mut command = tied("chromedriver");
        let driver = Process::start(command.arg(format!("--port={port}")).env("HOME", profile.path()));
        let client = Client::port(port);
        driver.wait_for("chromedriver (package chromium-driver) to listen", || client.get("/status").ok());
        // Chromium aborts its requests whenever an address appears, even those on loopback.
        wait_until("the new links' addresses", || {
            lab::tool("ip", &["-6", "address", "show", "tentative"], "").is_empty()
        });
        let mut browser = Self { _driver: driver, client, session: String::new(), _profile: profile };
        options.push("--window-size=1440,1000".to_owned());
        let capabilities = json!({ "capabilities": { "alwaysMatch": {
            "browserName": "chrome",
            // On a busy machine, a page with a thousand members takes longer than the default of 30 s.
            "timeouts": { "script": 240_000 },
            "goog:chromeOptions": { "binary": "/usr/bin/chromium", "args": options },
            "goog:loggingPrefs": { "browser": "ALL" },
        } } });
        let answer = browser.call("POST", "/session", &capabilities);
        browser.session = format!("/session/{}", answer["sessionId"].as_str().unwrap());
        browser
    }

    #[track_caller]
    fn call(&self, method: &str, path: &str, body: &Value) -> Value {
        let request = Request::builder().method(method).uri(path).header("content-type", "application/json");
        let response = self.client.send(request.body(body.to_string()).unwrap()).unwrap();
        let answer: Value = serde_json::from_str(response.body()).unwrap();
        assert!(response.status() == 200, "{method} {path} {body}: {}", answer["value"]["message"]);
        answer["value"].clone()
    }

    #[track_caller]
    fn command(&self, command: &str, body: &Value) -> Value {
        self.call("POST", &format!("{}/{command}", self.session), body)
    }

    #[track_caller]
    pub(crate) fn open(&self, address: &str) {
        self.command("url", &json!({ "url": address }));
    }

    /// Runs a script in the page, and returns its result.
    #[track_caller]
    pub(crate) fn run(&self, script: &str) -> Value {
        self.command("execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Returns the value of an expression in the page.
    #[track_caller]
    pub(crate) fn value(&self, expression: &str) -> Value {
        self.run(&format!("return {expression}"))
    }

    #[track_caller]
    pub(crate) fn text(&self, selector: &str) -> String {
        self.value(&format!("document.querySelector({selector:?}).textContent")).as_str().unwrap().to_owned()
    }

    #[track_caller]
    pub(crate) fn count(&self, selector: &str) -> u64 {
        self.value(&format!("document.querySelectorAll({selector:?}).length")).as_u64().unwrap()
    }

    /// Waits until an expression in the page is true.
    #[track_caller]
    pub(crate) fn wait(&self, expression: &str) {
        wait_until(expression, || self.value(&format!("Boolean({expression})")) == true);
    }

    /// Waits until the text of an element contains `text`.
    #[track_caller]
    pub(crate) fn wait_text(&self, selector: &str, text: &str) {
        self.wait(&format!("document.querySelector({selector:?})?.textContent.includes({text:?})"));
    }

    /// Presses keys one after the other. The focused element receives them.
    #[track_caller]
    pub(crate) fn press(&self, keys: &str) {
        let pressed = keys.chars().flat_map(|key| {
            [json!({ "type": "keyDown", "value": key }), json!({ "type": "keyUp", "value": key })]
        });
        let pressed: Vec<Value> = pressed.collect();
        self.command("actions", &json!({ "actions": [{ "type": "key", "id": "keys", "actions": pressed }] }));
    }

    /// Presses a key while holding another one down.
    #[track_caller]
    pub(crate) fn press_with(&self, modifier: &str, key: &str) {
        let steps = [("keyDown", modifier), ("keyDown", key), ("keyUp", key), ("keyUp", modifier)];
        let pressed = steps.map(|(step, key)| json!({ "type": step, "value": key }));
        self.command("actions", &json!({ "actions": [{ "type": "key", "id": "keys", "actions": pressed }] }));
    }

    /// Clicks an element with the mouse. Fails if the element is covered or not visible.
    #[track_caller]
    pub(crate) fn click(&self, selector: &str) {
        let found = self.command("element", &json!({ "using": "css selector", "value": selector }));
        let element =
            found.as_object().and_then(|found| found.values().next()).and_then(Value::as_str).unwrap();
        self.command(&format!("element/{element}/click"), &json!({}));
    }

    /// Sets the size of the visible area in pixels.
    #[track_caller]
    pub(crate) fn resize(&self, width: u32, height: u32) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.devtools("Emulation.setDeviceMetricsOverride", &size);
    }

    /// Sets a preference of the operating system, such as `("prefers-color-scheme", "dark")`.
    #[track_caller]
    pub(crate) fn prefer(&self, feature: &str, value: &str) {
        let media = json!({ "features": [{ "name": feature, "value": value }] });
        self.devtools("Emulation.setEmulatedMedia", &media);
    }

    /// Makes all requests fail whose URL matches one of these patterns, such as `*/v1/members`.
    #[track_caller]
    pub(crate) fn block(&self, patterns: &[&str]) {
        self.devtools("Network.enable", &json!({}));
        self.devtools("Network.setBlockedURLs", &json!({ "urls": patterns }));
    }

    #[track_caller]
    fn devtools(&self, command: &str, parameters: &Value) {
        self.command("goog/cdp/execute", &json!({ "cmd": command, "params": parameters }));
    }

    /// Saves a screenshot as `NAME.png` in the directory `$CLUSTER_PAGE_SHOTS`, if this variable is set.
    #[track_caller]
    pub(crate) fn save_screenshot(&self, name: &str) {
        let Some(directory) = std::env::var_os("CLUSTER_PAGE_SHOTS") else {
            return;
        };
        let response = self.client.get(&format!("{}/screenshot", self.session)).unwrap();
        let answer: Value = serde_json::from_str(response.body()).unwrap();
        let image = BASE64_STANDARD.decode(answer["value"].as_str().unwrap()).unwrap();
        fs::write(std::path::Path::new(&directory).join(format!("{name}.png")), image).unwrap();
    }

    /// Returns the errors that the browser has logged since the last call: script errors and violations of
    /// the content security policy. Failed requests are left out.
    #[track_caller]
    pub(crate) fn errors(&self) -> Vec<String> {
        let log = self.command("se/log", &json!({ "type": "browser" }));
        let messages = log.as_array().unwrap().iter().filter_map(|entry| entry["message"].as_str());
        let page_errors = messages.filter(|message| {
            !message.starts_with("chrome://") && !message.contains("Failed to load resource")
        });
        page_errors.map(str::to_owned).collect()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if !self.session.is_empty() {
            // This ends Chromium. It would keep running if only the driver ended.
            let request = Request::delete(&self.session).body(String::new()).unwrap();
            let _ended = self.client.send(request);
        }
    }
}
