//! Reads the services' tables and files, and the options that they last ran with.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use cluster_sdk::config::{ConfigError, key_path};
use serde_json::Value;

use super::{
    drop_ins::services_directory,
    parser::{ParsedService, ServiceErrors, ServiceParser},
};
use crate::config::{
    Diagnostic, DiagnosticOrigin, LoadedConfig,
    address::AddressHints,
    diagnostic::{SourceFile, contains},
    document::Document,
    problems::Problems,
    service_sources::ServiceSource,
    text::read,
};

/// The tables in `[services]`, by name.
#[derive(Debug, Default)]
pub(in crate::config) struct Tables(pub(super) BTreeMap<String, Table>);

#[derive(Debug)]
pub(super) struct Table {
    options: Value,
    /// The same before their variables were expanded.
    written: String,
    /// The errors that were found while reading them.
    errors: Problems,
}

/// A table or a file, and what it has turned out to be.
pub(super) struct Definition {
    /// `None` for a table.
    pub(super) file: Option<SourceFile>,
    pub(super) parsed: Result<(ParsedService, ServiceSource), Vec<Diagnostic>>,
}

/// Reads the services of one configuration.
pub(super) struct Reader<'a> {
    loaded: &'a LoadedConfig,
    parser: ServiceParser<'a>,
    env: &'a dyn Fn(&str) -> Option<String>,
}

impl Tables {
    /// Takes the tables out of a document, so that their errors don't count against the rest of it.
    pub(in crate::config) fn take(document: &mut Document) -> Self {
        let tables = document.value.get_mut("services").and_then(Value::as_object_mut).map(std::mem::take);
        let mut taken = BTreeMap::new();
        for (name, options) in tables.into_iter().flatten() {
            let table = key_path("services", &name);
            let errors = document.errors.0.extract_if(.., |error| contains(&table, &error.path));
            let errors = errors.map(|mut error| {
                error.path = error.path.replacen(&table, "node", 1);
                error
            });
            let written = document.written_services.remove(&name).unwrap_or_default();
            taken.insert(name, Table { options, written, errors: Problems(errors.collect()) });
        }
        Self(taken)
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        loaded: &'a LoadedConfig,
        hints: &'a AddressHints,
        env: &'a dyn Fn(&str) -> Option<String>,
    ) -> Self {
        let parser = ServiceParser::new(&loaded.config, hints, loaded.derived_address.as_ref());
        Self { loaded, parser, env }
    }

    pub(super) fn table(&mut self, name: &str, table: Table) -> Definition {
        let source = ServiceSource { is_file: false, options: table.written };
        let parsed = self.parser.parse(name, table.options, &self.directory(&source), table.errors);
        let parsed = parsed.map_err(|errors| self.locate(name, None, errors));
        Definition { file: None, parsed: parsed.map(|service| (service, source)) }
    }

    pub(super) fn file(&mut self, name: &str, path: &Path) -> Definition {
        let (text, Document { value, spans, errors, .. }) = match read_file(path, self.env) {
            Ok(read) => read,
            Err(error) => {
                return Definition {
                    file: Some(SourceFile::new(path, [].into())),
                    parsed: Err(vec![*error]),
                };
            }
        };

        let file = SourceFile::new(path, spans);
        let mut in_node = Problems::default();
        in_node.add_all("node", errors.0);
        // Parsing drops the comments, which may have secrets that are no longer in use.
        let options = text.parse::<toml::Table>().unwrap_or_default().to_string();
        let source = ServiceSource { is_file: true, options };

        let parsed = self.parser.parse(name, value, &self.directory(&source), in_node);
        let parsed = parsed.map_err(|errors| self.locate(name, Some(&file), errors));
        Definition { file: Some(file), parsed: parsed.map(|service| (service, source)) }
    }

    /// Parses options that were good before. They may not be now, as when their interface has no address yet.
    pub(super) fn saved(&mut self, name: &str, source: &ServiceSource) -> Option<ParsedService> {
        let Document { value, errors, .. } = Document::parse(&source.options, self.env).ok()?;
        self.parser.parse(name, value, &self.directory(source), errors).ok()
    }

    /// Returns where a service's relative paths start.
    fn directory(&self, source: &ServiceSource) -> PathBuf {
        let config = self.loaded.file();
        if source.is_file { services_directory(config) } else { config.with_file_name("") }
    }

    fn locate(&self, name: &str, file: Option<&SourceFile>, found: ServiceErrors) -> Vec<Diagnostic> {
        let locate = |error: ConfigError| {
            let is_temporary = found.lacks_address && error.path == "node.interface";
            let located = self.loaded.locate_in_service(name, file, error);
            if is_temporary { Diagnostic { origin: DiagnosticOrigin::Network, ..located } } else { located }
        };
        found.errors.into_iter().map(locate).collect()
    }
}

fn read_file(
    path: &Path,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<(String, Document), Box<Diagnostic>> {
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
    Ok((text, document))
}
