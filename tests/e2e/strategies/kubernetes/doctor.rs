//! Problems with Kubernetes.

use std::time::{Duration, SystemTime};

use expect_test::expect;
use test_support::free_port;

use super::{A, B, Site, config};
use crate::harness::doctor::Setup;

fn setup(site: &Site, options: &str) -> Setup {
    let config = config(A, "connect = \"none\"", &format!("{}{options}", site.access_options()));
    Setup::new(&config, site.plugins.path())
}

#[test]
fn passes_in_a_working_cluster() {
    let site = Site::new();
    site.publish([A, B]);
    setup(&site, "").diagnose().check_passed();
}

#[test]
fn warns_if_the_clocks_differ() {
    let site = Site::new();
    site.publish([A, B]);
    #[expect(clippy::disallowed_methods, reason = "this test needs the real time")]
    let date = SystemTime::now() + Duration::from_hours(1);
    site.api.set_date(&httpdate::fmt_http_date(date));
    setup(&site, "").diagnose().hide(&site.served.url(), "SERVER").check_warned(&expect![[r#"
        warn clocks [t] the clock of SERVER is 60 min ahead of the clock of this machine
          fix: synchronize both clocks with NTP: run 'timedatectl set-ntp true' or 'chronyc makestep'; tokens and certificates are valid only for a limited time
        no check failed, but there is a warning: clocks (t): the clock of SERVER is 60 min ahead of the clock of this machine; to fix it: synchronize both clocks with NTP: run 'timedatectl set-ntp true' or 'chronyc makestep'; tokens and certificates are valid only for a limited time.
    "#]]);
}

#[test]
fn reports_an_expired_token() {
    let site = Site::new();
    site.api.accept_tokens(&["another"]);
    setup(&site, "").diagnose().hide(&site.served.url(), "SERVER").check(&expect![[r#"
        fail discovery [t] SERVER does not accept the token: Unauthorized (401)
          fix: write a valid token of this cluster to the token file; the file is read again for each request
        check failed: discovery (t): SERVER does not accept the token: Unauthorized (401); to fix it: write a valid token of this cluster to the token file; the file is read again for each request.
    "#]]);
}

#[test]
fn reports_an_api_server_that_does_not_run() {
    let site = Site::new();
    let port = free_port();
    let options = format!(
        "kubernetes_service_account_path = {:?}\nkubernetes_master = \"127.0.0.1:{port}\"\n",
        site.account.path()
    );
    let setup = Setup::new(&config(A, "connect = \"none\"", &options), site.plugins.path());
    setup.diagnose().hide(&port, "PORT").check(&expect![[r#"
        fail discovery [t] cannot list endpointslices in namespace demo at https://127.0.0.1:PORT: client error (Connect): tcp connect error: Connection refused (os error 111)
          fix: check that the control plane is up and that kubernetes_master is its address
        check failed: discovery (t): cannot list endpointslices in namespace demo at https://127.0.0.1:PORT: client error (Connect): tcp connect error: Connection refused (os error 111); to fix it: check that the control plane is up and that kubernetes_master is its address.
    "#]]);
}

#[test]
fn reports_a_selector_that_matches_nothing() {
    let site = Site::new();
    site.publish([A, B]);
    let config = config(A, "connect = \"none\"", &site.access_options()).replace("app=app", "app=shop");
    Setup::new(&config, site.plugins.path()).diagnose().check(&expect![[r#"
        fail discovery [t] kubernetes responds, but finds no nodes: nothing matches the selector
          fix: check the selector, the namespace, and the labels of the Service or pods
        check failed: discovery (t): kubernetes responds, but finds no nodes: nothing matches the selector; to fix it: check the selector, the namespace, and the labels of the Service or pods.
    "#]]);
}
