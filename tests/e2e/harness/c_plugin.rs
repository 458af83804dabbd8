//! Builds the example strategy in C.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::harness::host::Plugins;

/// Builds the example into a plugin directory, with replacements in its source code. Returns the plugin file.
pub(crate) fn build(plugins: &Plugins, changes: &[(&str, &str)]) -> PathBuf {
    build_with(plugins, changes, &[])
}

/// Like [`build`], with more arguments for the compiler.
pub(crate) fn build_with(plugins: &Plugins, changes: &[(&str, &str)], arguments: &[&str]) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut source = fs::read_to_string(root.join("examples/strategy-c/machines.c")).unwrap();
    for (old, new) in changes {
        assert!(source.contains(old), "{old}");
        source = source.replace(old, new);
    }
    let (changed, file) = (plugins.path().join("machines.c"), plugins.path().join("libstrategy_c.so"));
    fs::write(&changed, source).unwrap();
    compile_with(&changed, &root.join("crates/cluster-sdk/include"), &file, arguments);
    file
}

/// Compiles a plugin with the header in the directory `include`.
pub(crate) fn compile(source: &Path, include: &Path, plugin: &Path) {
    compile_with(source, include, plugin, &[]);
}

fn compile_with(source: &Path, include: &Path, plugin: &Path, arguments: &[&str]) {
    let mut cc = Command::new("cc");
    cc.args([
        "-std=c11",
        "-D_DEFAULT_SOURCE",
        "-Wall",
        "-Werror",
        "-O2",
        "-fPIC",
        "-shared",
        "-pthread",
        "-I",
    ]);
    let compiled = cc.arg(include).arg(source).args(arguments).arg("-o").arg(plugin).output().unwrap();
    assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));
}

pub(crate) fn config(file: &str) -> String {
    format!(
        "[topologies.hall]\nstrategy = \"machines\"\nconnect = \"none\"\n\
         config = {{ file = \"{file}\" }}\n"
    )
}
