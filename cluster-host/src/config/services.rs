//! The machine's services: the tables in `[services]`, and the [files](drop_ins) beside the config file.
//!
//! Each has the options of `[node]`, and is read on its own. One that has an error keeps the options that it's running
//! with, or else is left out, so it never costs another service anything.

mod drop_ins;
mod parser;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use cluster_core::NodeName;
use cluster_sdk::config::{ConfigError, key_path};
use libcluster_engine::limits::SERVICES_MAX;
use serde_json::Value;

pub(crate) use self::drop_ins::services_directory;
use self::{
    drop_ins::DirectoryError,
    parser::{ParsedService, ServiceErrors, ServiceParser},
};
use super::{
    Diagnostic, DiagnosticOrigin, LoadedConfig, NodeConfig,
    address::{AddressHints, DerivedAddress},
    diagnostic::{ServiceError, SourceFile, contains},
    document::Document,
    problems::Problems,
    text::read,
};

/// The services of a running daemon, by name.
pub(crate) type RunningServices = BTreeMap<String, NodeConfig>;

/// The tables in `[services]`, with the errors that were found while reading them.
#[derive(Debug, Default)]
pub(super) struct Tables(BTreeMap<String, (Value, Problems)>);

/// A table or a file, and what it has turned out to be.
struct Candidate {
    name: String,
    /// `None` for a table.
    file: Option<SourceFile>,
    parsed: Result<ParsedService, Vec<Diagnostic>>,
}

/// The node names and the addresses with ports that are in use, each with the node that has it.
#[derive(Default)]
struct Taken {
    names: BTreeSet<NodeName>,
    addresses: BTreeMap<Vec<String>, NodeName>,
}

impl Tables {
    /// Takes the tables out of a document, so that their errors don't count against the rest of it.
    pub(super) fn take(document: &mut Document) -> Self {
        let tables = document.value.get_mut("services").and_then(Value::as_object_mut).map(std::mem::take);
        let mut taken = BTreeMap::new();
        for (name, options) in tables.into_iter().flatten() {
            let table = key_path("services", &name);
            let errors = document.errors.0.extract_if(.., |error| contains(&table, &error.path));
            let errors = errors.map(|mut error| {
                error.path = error.path.replacen(&table, "node", 1);
                error
            });
            taken.insert(name, (options, Problems(errors.collect())));
        }
        Self(taken)
    }
}

/// Adds the services to a configuration, along with their errors, and gives a daemon without `[node]` a node of its own.
pub(super) fn load(
    loaded: &mut LoadedConfig,
    tables: Tables,
    running: &RunningServices,
    hints: &AddressHints,
    env: &dyn Fn(&str) -> Option<String>,
) {
    let (files, directory_error) = match drop_ins::list(loaded.file()) {
        Ok(files) => (files, None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let mut candidates = parse_all(loaded, tables, files, hints, env);

    // Tables win a clash. Next come the services that stay as they are, then those that change, and new ones last.
    candidates.sort_by_cached_key(|candidate| {
        let running = running.get(&candidate.name);
        let changes = candidate.parsed.as_ref().is_ok_and(|new| running != Some(&new.node));
        (candidate.file.is_some(), running.is_none(), changes)
    });

    let mut taken = Taken::default();
    if let Some(node) = &loaded.config.node {
        taken.add(node);
    }
    let mut addresses = BTreeMap::new();
    for candidate in candidates {
        let name = candidate.name.clone();
        if let Some(address) = add(loaded, candidate, running.get(&name), &mut taken) {
            addresses.insert(name, address);
        }
    }
    if let Some(error) = directory_error {
        add_directory_error(loaded, &error, running, &mut taken);
    }

    loaded.service_addresses = addresses.values().cloned().collect();
    if loaded.config.node.is_none() {
        add_daemon_node(loaded, &addresses);
    }
}

fn parse_all(
    loaded: &LoadedConfig,
    tables: Tables,
    files: Vec<(String, PathBuf)>,
    hints: &AddressHints,
    env: &dyn Fn(&str) -> Option<String>,
) -> Vec<Candidate> {
    let mut parser = ServiceParser::new(&loaded.config, hints, loaded.derived_address.as_ref());
    let mut candidates = Vec::new();

    for (name, (options, errors)) in tables.0 {
        let parsed = parser.parse(&name, options, &loaded.file().with_file_name(""), errors);
        let parsed = parsed.map_err(|errors| locate(loaded, &name, None, errors));
        candidates.push(Candidate { name, file: None, parsed });
    }

    // Twice the limit is enough to tell which ones are beyond it, even if half of them are bad.
    for (name, path) in files.into_iter().take(2 * SERVICES_MAX) {
        candidates.push(match read_file(&path, env) {
            Ok(Document { value, spans, errors }) => {
                let file = SourceFile::new(&path, spans);
                let mut in_node = Problems::default();
                in_node.add_all("node", errors.0);
                let parsed = parser.parse(&name, value, &path.with_file_name(""), in_node);
                let parsed = parsed.map_err(|errors| locate(loaded, &name, Some(&file), errors));
                Candidate { name, file: Some(file), parsed }
            }
            Err(error) => {
                Candidate { name, file: Some(SourceFile::new(&path, [].into())), parsed: Err(vec![*error]) }
            }
        });
    }
    candidates
}

fn read_file(path: &Path, env: &dyn Fn(&str) -> Option<String>) -> Result<Document, Box<Diagnostic>> {
    let error = |line, message: String| Box::new(Diagnostic::about_file(path, line, message));
    // Opening a named pipe would hang.
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(error(None, "this isn't a regular file; remove it".to_owned()));
    }

    let text = read(path).map_err(|message| error(None, message))?;
    let document = Document::parse(&text, env).map_err(|(line, message)| error(Some(line), message))?;
    // An editor may have truncated the file, and be about to write it.
    if document.value.as_object().is_some_and(serde_json::Map::is_empty) {
        return Err(error(
            None,
            "the file is empty; set `port`, or delete the file to remove the service".to_owned(),
        ));
    }
    if let Some(table) = ["node", "services"].into_iter().find(|key| document.value.get(key).is_some()) {
        let line = document.spans.get(table).map(|(line, _)| *line);
        return Err(error(line, format!("the whole file is one service; remove the header [{table}…]")));
    }
    Ok(document)
}

fn locate(
    loaded: &LoadedConfig,
    name: &str,
    file: Option<&SourceFile>,
    found: ServiceErrors,
) -> Vec<Diagnostic> {
    let locate = |error: ConfigError| {
        let is_temporary = found.lacks_address && error.path == "node.interface";
        let located = loaded.locate_in_service(name, file, error);
        if is_temporary { Diagnostic { origin: DiagnosticOrigin::Network, ..located } } else { located }
    };
    found.errors.into_iter().map(locate).collect()
}

/// Adds a service, or else the version of it that is `running`. Returns the address that was derived for it.
fn add(
    loaded: &mut LoadedConfig,
    Candidate { name, file, parsed }: Candidate,
    running: Option<&NodeConfig>,
    taken: &mut Taken,
) -> Option<DerivedAddress> {
    let is_repeated = loaded.config.services.contains_key(&name);
    let parsed = parsed.and_then(|service| {
        let clash = if is_repeated {
            Some(
                ConfigError::new("node", format!("the config file has [services.{name}] too"))
                    .with_help("remove one"),
            )
        } else if loaded.config.services.len() >= SERVICES_MAX {
            Some(
                ConfigError::new("node", format!("a daemon runs at most {SERVICES_MAX} services"))
                    .with_help("remove some"),
            )
        } else {
            taken.clash(&service.node)
        };
        clash.map_or(Ok(service), |error| Err(vec![loaded.locate_in_service(&name, file.as_ref(), error)]))
    });

    let has_room = !is_repeated && loaded.config.services.len() < SERVICES_MAX;
    let running = running.filter(|node| has_room && taken.clash(node).is_none());
    let (node, address) = match parsed {
        // An unplugged cable must not move a running service to another network.
        Ok(ParsedService { address: Some(address), .. }) if address.is_fallback && running.is_some() => {
            (running.cloned(), None)
        }
        Ok(ParsedService { node, address }) => (Some(node), address),
        Err(errors) => {
            let is_running = running.is_some();
            loaded.service_errors.extend(errors.into_iter().map(|error| ServiceError { error, is_running }));
            (running.cloned(), None)
        }
    };

    let node = node?;
    taken.add(&node);
    loaded.service_files.extend(file.map(|file| (name.clone(), file)));
    loaded.config.services.insert(name, node);
    address
}

/// Reports a directory that can't be used. If we can't see its files, the services that came from them keep running.
fn add_directory_error(
    loaded: &mut LoadedConfig,
    error: &DirectoryError,
    running: &RunningServices,
    taken: &mut Taken,
) {
    let mut is_running = false;
    if matches!(error, DirectoryError::Unreadable(_)) {
        for (name, node) in running {
            let services = &mut loaded.config.services;
            if !services.contains_key(name) && services.len() < SERVICES_MAX && taken.clash(node).is_none() {
                taken.add(node);
                services.insert(name.clone(), node.clone());
                is_running = true;
            }
        }
    }

    let error = Diagnostic::about_file(&services_directory(loaded.file()), None, error.to_string());
    loaded.service_errors.push(ServiceError { error, is_running });
}

/// Gives the daemon a node at the address of one of its services, preferably at the one that the machine chose by itself.
fn add_daemon_node(loaded: &mut LoadedConfig, addresses: &BTreeMap<String, DerivedAddress>) {
    let rank = |(name, node): &(&String, &NodeConfig)| {
        (!addresses.contains_key(*name), node.interface.is_some(), node.loopback_address().is_some())
    };
    let Some((name, service)) = loaded.config.services.iter().min_by_key(rank) else { return };

    let address = addresses.get(name).cloned();
    loaded.config.daemon_node =
        NodeConfig::of_daemon(service, address.as_ref().map(|it| it.address.address.addr()));
    loaded.derived_address = address;
}

impl Taken {
    fn add(&mut self, node: &NodeConfig) {
        self.names.insert(node.name.clone());
        if node.port.is_some() {
            self.addresses.insert(node.addresses.clone(), node.name.clone());
        }
    }

    /// Returns why a node can't run next to the earlier ones.
    fn clash(&self, node: &NodeConfig) -> Option<ConfigError> {
        let error = if self.names.contains(&node.name) {
            ConfigError::new("node.name", format!("another node is named {} too", node.name))
        } else {
            ConfigError::new(
                "node.port",
                format!("{} has the same port", self.addresses.get(&node.addresses)?),
            )
        };
        Some(error.with_help("give each service its own"))
    }
}
