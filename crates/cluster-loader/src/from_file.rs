//! Loads one strategy or connector from a plugin file, for `libcluster`.

use std::{path::Path, sync::Arc};

use cluster_sdk::{Configured, ExportKind};
use serde_json::Value;

use crate::{error::LoadError, inspect::inspect, loader::load, source::Source};

/// Loads a strategy or connector from a plugin file, ready to be passed to `libcluster`'s builder.
///
/// The file goes through the same checks as in the daemon. Its code then runs in this process, and is never
/// unloaded. The options are validated when the cluster starts.
///
/// # Examples
///
/// ```no_run
/// use cluster_loader::{ExportKind, from_file};
///
/// let options = serde_json::json!({ "url": "redis://10.0.0.5" });
/// let strategy = from_file("plugins/libstrategy_redis.so", ExportKind::Strategy, "redis", options)?;
/// # Ok::<(), cluster_loader::LoadError>(())
/// ```
///
/// # Errors
/// [`LoadError`] if the file fails a check, has nothing with that name, or can't be loaded.
pub fn from_file(
    path: impl AsRef<Path>,
    kind: ExportKind,
    name: &str,
    options: Value,
) -> Result<Configured, LoadError> {
    let file = inspect(path.as_ref())?;
    let source = Source::File(&file);

    if !file.manifest.exports(kind, name) {
        let exports: Vec<_> = file.manifest.exports.iter().map(ToString::to_string).collect();
        let message = format!("{source}: has no {kind} {name:?}; use one of: {}", exports.join(", "));
        return Err(LoadError::Unusable(message));
    }
    Ok(Configured::loaded(Arc::new(load(source)?), kind, name, options))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_plugin::{plugin, scratch_directory, with_exports, write};

    #[test]
    fn an_unknown_name_lists_what_the_file_has() {
        let directory = scratch_directory();
        let path = directory.path().join("a.so");
        write(&path, &with_exports(&plugin(), "s:one c:two"));

        let error = from_file(&path, ExportKind::Strategy, "two", Value::Null).unwrap_err().to_string();
        let expected = r#"a.so: has no strategy "two"; use one of: strategy one, connector two"#;
        assert!(error.ends_with(expected), "{error}");
    }
}
