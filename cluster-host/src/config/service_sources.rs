//! The options that the services run with, in the form that is safe to save.

use std::{collections::BTreeMap, path::Path};

use serde::{Deserialize, Serialize};

/// The last good options of a configuration's services, as the state directory has them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceSources {
    pub(crate) cluster: String,
    /// The config file's absolute path.
    pub(crate) config_file: String,
    pub(crate) services: BTreeMap<String, ServiceSource>,
}

impl ServiceSources {
    /// Whether they are from a config file with this one's name, in any directory.
    pub(crate) fn has_file_name_of(&self, config_file: &Path) -> bool {
        Path::new(&self.config_file).file_name() == config_file.file_name()
    }
}

/// A service's options as they were written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceSource {
    /// Whether they are from a drop-in file, and not from a table.
    pub(super) is_file: bool,
    /// The options in TOML. Their variables aren't expanded, because those may be secrets.
    pub(super) options: String,
}
