//! The recipe of `docs/strategies/postgres.md` with PostgreSQL 18. Each instance has its own machine.

use test_support::{Process, tied};

use crate::harness::{
    host::{Host, Launch, POSTGRES, Plugins},
    lab::{self, Lab},
    postgres::Postgres,
    recipe::{self, SHOP, wait_state},
};

const PORT: u16 = 8080;

struct Site<'a> {
    lab: &'a Lab,
    server: Postgres,
    plugins: Plugins,
    config: String,
}

struct Instance {
    name: String,
    daemon: Host,
    application: Process,
}

impl Site<'_> {
    fn start_daemon(&self, machine: usize, config: String) -> Host {
        let socket = self.server.socket_directory().display();
        let url = format!("host={socket} port={} user=postgres", self.server.port);
        let (plugins, starter) = (self.plugins.path().to_owned(), self.lab.starter(machine));
        Host::start(Launch {
            config_name: None,
            config,
            plugins,
            starter,
            env: vec![("DATABASE_URL".into(), url)],
            listen: None,
        })
    }

    fn start_instance(&self, observer: &Host, machine: usize) -> Instance {
        let address = self.lab.address(machine).to_string();
        let daemon = self.start_daemon(machine, self.config.clone());
        // The machines share their files, so each application has its own directory.
        let (starter, name) = (self.lab.starter(machine), format!("shop@{address}"));
        let script = SHOP.replace("shop-$1", &format!("shop-{machine}"));
        let mut command = tied(&starter[0]);
        command.args(&starter[1..]).args(["sh", "-c", &script, "shop", &PORT.to_string()]);
        let application = Process::start(&mut command);
        recipe::finish_start(observer, &name, machine.try_into().unwrap());
        Instance { name, daemon, application }
    }
}

#[test]
#[ignore = "make lab SUITE=recipes"]
fn a_rollout_and_the_outages_are_as_printed() {
    lab::run(7, |lab| {
        let config = recipe::blocks("postgres.md", "toml").remove(0);
        let mut site = Site { lab, server: Postgres::start(), plugins: Plugins::with(&[POSTGRES]), config };
        let observer = recipe::for_observer(&site.config).replace("\"shop\"", "\"proxy\"");
        let observer = site.start_daemon(7, observer);
        let old = [1, 2, 3].map(|machine| site.start_instance(&observer, machine));
        let replace = |(old, machine): (Instance, usize)| {
            let new = site.start_instance(&observer, machine);
            assert!(old.daemon.cli("drain").status.success());
            wait_state(&observer, &old.name, Some("leaving"));
            old.daemon.terminate();
            old.application.kill();
            wait_state(&observer, &old.name, None);
            new
        };
        let new: Vec<_> = old.into_iter().zip(4..).map(replace).collect();
        recipe::check_rollout(&observer, 3);

        // None of these results needs the database.
        site.server.stop();
        observer.wait_health("shop", "degraded", &[]);
        new[0].application.kill();
        new[1].daemon.terminate();
        lab.filter(6, "drop");
        new[2].daemon.kill();
        for (instance, code) in new.iter().zip(["check_failed", "stopped", "unreachable"]) {
            observer.wait(code, |view| view.members[&instance.name]["reason_code"] == code);
            assert_eq!(observer.view().state(&instance.name), Some("down"));
        }
        site.server.resume();
        new[0].daemon.wait_health("shop", "running", &[]);
        new[0].daemon.terminate();
        wait_state(&observer, &new[0].name, None);
        assert_eq!(observer.view().state(&new[1].name), Some("down"));
    });
}
