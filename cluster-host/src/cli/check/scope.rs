//! What `check` reads, and which of its problems count as errors.

use std::{collections::BTreeSet, path::Path};

use cluster_loader::PluginRegistry;

use crate::{
    config::{self, Config, Diagnostic, LoadedConfig, address::state_home_of},
    platform,
    state::SavedServices,
};

/// The options that only make sense at the top of a service's file.
const SERVICE_KEYS: [&str; 4] = ["check", "port", "service", "strategy"];

/// A configuration with its warnings, or its errors.
pub(super) type Checked = Result<(Config, Vec<Diagnostic>), Vec<Diagnostic>>;

pub(super) enum Scope<'a> {
    /// The config file and its services. Unlike the daemon, this also fails for a bad service or plugin.
    Everything,
    /// One service's file by itself.
    Service(&'a Path),
    /// Whatever would keep the daemon from starting, or from running the services with these names again.
    Restart(BTreeSet<String>),
}

impl Scope<'_> {
    /// Checks the config file at `path`. For a service's file, that only says where its relative paths start.
    pub(super) fn check(&self, path: &Path, registry: &mut PluginRegistry) -> Checked {
        let mut loaded = if let Self::Service(file) = self {
            config::load_service_file(file, path, &platform::variable, registry)?
        } else {
            let saved = SavedServices::to_check(path, state_home_of(path, &platform::variable));
            config::load_file(path, &saved, &platform::variable, Some(registry)).map_err(point_to_services)?
        };

        let mut warnings = config::warnings(&loaded);
        let mut errors = std::mem::take(&mut loaded.plugin_errors);
        match self {
            Self::Everything => errors.extend(service_errors(&loaded)),
            Self::Service(file) => {
                warnings.retain(|warning| warning.file == *file);
                errors.extend(service_errors(&loaded));
                loaded.config.topologies.clear();
            }
            Self::Restart(running) => {
                warnings
                    .extend(errors.into_iter().chain(service_errors(&loaded)).map(Diagnostic::into_warning));
                errors = restart_errors(&loaded, running);
            }
        }
        if errors.is_empty() { Ok((loaded.config, warnings)) } else { Err(errors) }
    }
}

fn service_errors(loaded: &LoadedConfig) -> impl Iterator<Item = Diagnostic> {
    loaded.service_errors.iter().map(|it| it.error.clone())
}

fn restart_errors(loaded: &LoadedConfig, running: &BTreeSet<String>) -> Vec<Diagnostic> {
    let about_file = |message| Diagnostic::about_file(loaded.file(), None, message);
    let mut errors = Vec::new();
    if let Err(reason) = loaded.config.read_credentials() {
        errors.push(Diagnostic { help: reason.help().map(str::to_owned), ..about_file(reason.to_string()) });
    }

    let lost = BTreeSet::from_iter(running.iter().filter(|name| !loaded.config.services.contains_key(*name)));
    errors.extend(
        lost.iter()
            .map(|name| about_file(format!("the service {name} is running, but a restart would drop it"))),
    );
    let causes = loaded.service_errors.iter();
    let causes = causes.filter(|it| it.service.as_ref().map_or(!lost.is_empty(), |name| lost.contains(name)));
    errors.extend(causes.map(|it| it.error.clone()));
    errors
}

/// Adds a hint for someone who has passed a service's file as the config file.
fn point_to_services(mut errors: Vec<Diagnostic>) -> Vec<Diagnostic> {
    if let Some(error) = errors.iter_mut().find(|error| SERVICE_KEYS.contains(&error.path.as_str())) {
        error.help =
            Some("put it below [node], or if this is a service's file, check it with --service".to_owned());
    }
    errors
}

#[cfg(test)]
mod tests {
    use std::fs;

    use expect_test::expect;

    use super::*;
    use crate::text::joined;

    const CONFIG: (&str, &str) = (
        "cluster.toml",
        "cluster = 'shop'\nsecret = 'the secret of the tests'\nseeds = ['127.0.0.1']\nstate.enabled = false",
    );
    const WEB: (&str, &str) = ("cluster.services/web.toml", "interface = 'lo'\nport = 8080");
    const TYPO: (&str, &str) = ("cluster.services/mail.toml", "interface = 'lo'\nprot = 25");

    /// Writes some files, and returns the errors or the warnings of a check. The scope gets the first file's path.
    fn check(files: &[(&str, &str)], scope: impl FnOnce(&Path) -> Scope<'_>) -> Result<String, String> {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let first = directory.path().join(files[0].0);
        let checked = scope(&first).check(&directory.path().join(CONFIG.0), &mut PluginRegistry::new());
        let show = |found: Vec<Diagnostic>| {
            joined(found, "\n").replace(&format!("{}/", directory.path().display()), "")
        };
        checked.map(|(_, warnings)| show(warnings)).map_err(show)
    }

    fn alone(file: &Path) -> Scope<'_> {
        Scope::Service(file)
    }

    fn restart(files: &[(&str, &str)], running: &str) -> Result<String, String> {
        check(files, |_| Scope::Restart([running.to_owned()].into()))
    }

    #[test]
    fn a_service_file_is_checked_by_itself_whatever_its_name() {
        for name in ["web.toml", "source", ".source.toml", "web.toml.4711.2027-01-10@03:00:00~", "a b.toml"] {
            let beside = (CONFIG.0, "secret = '${ONLY_IN_THE_UNIT}'");
            assert_eq!(check(&[(name, WEB.1), beside, WEB, TYPO], alone), Ok(String::new()), "{name}");
            let error = check(&[(name, TYPO.1)], alone).unwrap_err();
            assert!(error.starts_with(&format!("{name}:2: prot: unknown key")), "{error}");
        }
    }

    #[test]
    fn a_service_file_in_the_place_of_the_config_gets_a_hint() {
        let error =
            check(&[(CONFIG.0, "port = 8080\ncheck.http = '/health'")], |_| Scope::Everything).unwrap_err();
        assert!(error.contains("if this is a service's file, check it with --service"), "{error}");
    }

    #[test]
    fn a_file_that_looks_like_a_service_is_named_unless_it_is_a_leftover_or_in_use() {
        let names = "MAIL.TOML mail.json team/mail.toml mail.toml.txt rules.json .hidden.toml .git/config.json web.toml~ \
                     #web.toml# web.toml.dpkg-old web.toml.bak web.toml.rpmsave README.md check.sh";
        let paths = Vec::from_iter(names.split(' ').map(|name| format!("cluster.services/{name}")));
        let mut files = vec![CONFIG, (WEB.0, "interface = 'lo'\ncheck.exec = ['jq', '.ok', 'rules.json']")];
        files.extend(paths.iter().map(|path| (path.as_str(), "")));

        let warnings = check(&files, |_| Scope::Everything).unwrap();
        let named = Vec::from_iter(
            warnings.lines().map(|line| line.split_once(": warning: this file is ignored").unwrap().0),
        );
        let expected = ["MAIL.TOML", "mail.json", "mail.toml.txt", "team/mail.toml"];
        assert_eq!(named, expected.map(|name| format!("cluster.services/{name}")));
    }

    #[test]
    fn a_name_without_a_service_gets_a_warning() {
        let warnings = |line| {
            let text = format!("{line}\n{}", WEB.1);
            check(&[CONFIG, (WEB.0, &text)], |_| Scope::Everything).unwrap()
        };
        expect![[r#"cluster.services/web.toml:1: warning: name: only names the node, so the service is still called web, after its file; write service = "shop" instead, or add service = "web" if that's right"#]]
            .assert_eq(&warnings("name = 'shop'"));
        for line in ["name = 'web'", "name = 'shop@127.0.0.1'", "name = 'shop'\nservice = 'web'"] {
            assert_eq!(warnings(line), "", "{line}");
        }
    }

    #[test]
    fn only_what_runs_now_can_forbid_a_restart() {
        assert!(restart(&[CONFIG, WEB, TYPO], "web").unwrap().contains("mail.toml:2: warning: prot"));

        let error = restart(&[CONFIG, WEB, TYPO], "mail").unwrap_err();
        assert!(
            error.contains("mail is running, but a restart would drop it") && error.contains("mail.toml:2"),
            "{error}"
        );
        assert!(restart(&[CONFIG], "web").is_err());

        let without_token = format!("{}\napi.token_file = 'missing'", CONFIG.1);
        let error = restart(&[(CONFIG.0, &without_token), WEB], "web").unwrap_err();
        assert!(error.contains("api.token_file"), "{error}");
    }
}
