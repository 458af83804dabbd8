use std::{
    fs::{self, File},
    os::unix::fs::symlink,
    time::UNIX_EPOCH,
};

use super::*;
use crate::{
    connectors,
    test_plugin::{FLAGS, plugin, scratch_directory, with_exports, with_handshake, write},
};

/// Returns the error for a strategy, with the plugin directory as `DIR`.
fn unknown_strategy(directory: &Path, name: &str) -> LookupError {
    let error = PluginRegistry::scan(directory).find(ExportKind::Strategy, name).unwrap_err();
    let replace = |text: &str| text.replace(directory.to_str().unwrap(), "DIR");
    LookupError { message: replace(&error.message), help: replace(&error.help), ..error }
}

#[test]
fn finds_valid_plugins_next_to_rejected_files() {
    let directory = scratch_directory();
    write(&directory.path().join("b.so"), &with_exports(&plugin(), "s:gossip"));
    write(&directory.path().join("a.so"), b"text");
    write(&directory.path().join("README.md"), b"text");
    let registry = PluginRegistry::scan(directory.path());
    let files: Vec<_> = registry
        .files()
        .iter()
        .map(|file| (file.path.file_name().unwrap().to_str().unwrap(), file.result.is_ok()))
        .collect();
    assert_eq!(files, [("a.so", false), ("b.so", true)]);
    assert!(registry.directory_error().is_none());
    let found = registry.find(ExportKind::Strategy, "gossip").unwrap();
    assert_eq!(found.path().unwrap(), directory.path().join("b.so"));
}

#[test]
fn a_name_of_several_plugins_is_an_error_when_it_is_used() {
    let directory = scratch_directory();
    write(&directory.path().join("a.so"), &with_exports(&plugin(), "s:one s:two"));
    write(&directory.path().join("b.so"), &with_exports(&plugin(), "s:two c:one"));
    let registry = PluginRegistry::scan(directory.path());
    assert!(registry.find(ExportKind::Strategy, "one").is_ok());
    assert!(registry.find(ExportKind::Connector, "one").is_ok());
    let message = |kind, name| {
        let error = registry.find(kind, name).unwrap_err();
        assert_eq!(error.cause, LookupErrorCause::Ambiguous);
        error.message.replace(directory.path().to_str().unwrap(), "DIR")
    };
    assert_eq!(
        message(ExportKind::Strategy, "two"),
        r#"several plugins have the strategy "two": DIR/a.so and DIR/b.so"#
    );
}

#[test]
fn a_link_or_an_identical_copy_is_the_same_plugin() {
    let directory = scratch_directory();
    let [link, hard_link, copy, original] =
        ["a.so", "e.so", "c.so", "d.so"].map(|it| directory.path().join(it));
    write(&original, &plugin());
    File::open(&original).unwrap().set_modified(UNIX_EPOCH).unwrap();
    symlink("d.so", link).unwrap();
    fs::hard_link(&original, hard_link).unwrap();
    write(&copy, &plugin());

    let registry = PluginRegistry::scan(directory.path());
    assert_eq!(registry.find(ExportKind::Strategy, "fixed").unwrap().path(), Some(&*original));

    write(&copy, &[plugin(), b"another build".to_vec()].concat());
    assert_eq!(unknown_strategy(directory.path(), "fixed").cause, LookupErrorCause::Ambiguous);
}

#[test]
fn only_a_pinned_file_replaces_a_builtin_connector() {
    let directory = scratch_directory();
    let path = directory.path().join("a.so");
    let content = with_exports(&plugin(), "s:exec c:tcp");
    write(&path, &content);
    let mut registry = PluginRegistry::scan(directory.path()).with_builtin(connectors::plugin()).unwrap();
    assert_eq!(registry.find(ExportKind::Connector, "tcp").unwrap().path(), None);
    assert_eq!(registry.find(ExportKind::Strategy, "exec").unwrap().path(), Some(&*path));

    let pins =
        serde_json::json!({ "tcp": { "sha256": [crate::ContentHash::of_bytes(&content).to_string()] } });
    registry.apply_config(&serde_json::from_value(pins).unwrap());
    assert_eq!(registry.find(ExportKind::Connector, "tcp").unwrap().path(), Some(&*path));
    assert_eq!(registry.find(ExportKind::Connector, "exec").unwrap().path(), None);
    assert_eq!(registry.replaced(ExportKind::Connector, "tcp").unwrap().path(), None);
    assert!(registry.replaced(ExportKind::Connector, "exec").is_none());
    let exports = registry.exports();
    let tcp = exports.iter().filter(|(export, _)| export.name == "tcp");
    assert_eq!(tcp.map(|(_, source)| source.path()).collect::<Vec<_>>(), [Some(&*path)]);
}

#[test]
fn a_third_party_keeps_a_name_that_a_later_release_ships() {
    let directory = scratch_directory();
    let [ours, theirs] = ["ours.so", "theirs.so"].map(|name| directory.path().join(name));
    for (path, flags) in [(&ours, 3_u32), (&theirs, 1)] {
        write(path, &with_handshake(&with_exports(&plugin(), "s:redis"), FLAGS, &flags.to_le_bytes()));
    }

    let registry = PluginRegistry::scan(directory.path());
    let found = registry.find(ExportKind::Strategy, "redis").unwrap();
    assert_eq!(found.path(), Some(&*theirs));
    assert_eq!(registry.replaced(ExportKind::Strategy, "redis").unwrap().path(), Some(&*ours));
}

#[test]
fn the_operators_directory_overrides_a_third_partys_plugin_but_not_one_of_ours() {
    for (flags, winner) in [(1_u32, 1), (3, 0)] {
        let directories = [scratch_directory(), scratch_directory()];
        let paths = directories.each_ref().map(|directory| directory.path().join("a.so"));
        for (path, exports) in paths.iter().zip(["s:one s:two", "s:one"]) {
            write(path, &with_handshake(&with_exports(&plugin(), exports), FLAGS, &flags.to_le_bytes()));
        }

        let registry = PluginRegistry::scan_all(&directories.each_ref().map(|it| it.path().to_owned()));
        assert_eq!(registry.find(ExportKind::Strategy, "one").unwrap().path(), Some(&*paths[winner]));
        assert_eq!(registry.replaced(ExportKind::Strategy, "one").unwrap().path(), Some(&*paths[1 - winner]));
        assert_eq!(registry.find(ExportKind::Strategy, "two").unwrap().path(), Some(&*paths[0]));
    }
}

#[test]
fn only_the_content_identifies_the_code() {
    let directory = scratch_directory();
    let code_of = |name: &str, content: &[u8]| {
        let path = directory.path().join(name);
        write(&path, content);
        let code =
            PluginRegistry::scan(directory.path()).find(ExportKind::Strategy, "fixed").unwrap().code_id();
        fs::remove_file(path).unwrap();
        code.unwrap()
    };

    assert_eq!(code_of("a.so", &plugin()), code_of("b.so", &plugin()));
    assert_ne!(code_of("a.so", &plugin()), code_of("a.so", &[plugin(), b"rebuilt".to_vec()].concat()));
}

#[test]
fn a_static_program_refuses_plugin_files_and_their_configuration() {
    let directory = scratch_directory();
    let error = |is_static, is_pinned: bool| {
        let mut registry = PluginRegistry { is_static, ..PluginRegistry::scan(directory.path()) };
        registry.check_files();
        let pins = serde_json::json!({ "a": { "sha256": "0".repeat(64) } });
        let config = if is_pinned { serde_json::from_value(pins).unwrap() } else { PluginsConfig::new() };
        let error = registry.static_link_error(&config)?;
        assert_eq!(registry.sources().count(), 0);
        let text = format!("{}; {}", error.message(), error.help().unwrap());
        Some(text.replace(directory.path().to_str().unwrap(), "DIR"))
    };
    assert_eq!(error(true, false), None);
    let registry =
        PluginRegistry { is_static: true, ..PluginRegistry::scan(&directory.path().join("missing")) };
    let unknown = registry.find(ExportKind::Strategy, "ec2").unwrap_err().to_string();
    assert!(unknown.contains("cannot load plugin files") && !unknown.contains("missing"), "{unknown}");
    assert!(!registry.find(ExportKind::Strategy, "k8s").unwrap_err().to_string().contains("static"));
    assert!(error(true, true).unwrap().ends_with(", or remove [plugins]"));
    write(&directory.path().join("a.so"), &plugin());
    assert_eq!(error(false, true), None);
    assert_eq!(
        error(true, false).unwrap(),
        "DIR/a.so cannot be used: this program is linked statically, and cannot load plugin files; use a \
         cluster-host that is linked dynamically (the Hex package does so when its plugin_directory option leads to a plugin file), or remove the plugin files"
    );
}

#[test]
fn an_unknown_name_has_a_suggestion() {
    let directory = scratch_directory();
    write(&directory.path().join("a.so"), &with_exports(&plugin(), "s:gossip s:epmd c:erlang"));
    let similar = unknown_strategy(directory.path(), "gosip");
    assert_eq!(similar.message, r#"no plugin has the strategy "gosip" (searched DIR)"#);
    assert_eq!(similar.help, "did you mean `gossip`? possible: `epmd`, `gossip`");
    assert_eq!(similar.cause, LookupErrorCause::Unknown { has_similar: true });
    let connector = unknown_strategy(directory.path(), "erlang");
    assert_eq!(
        connector.message,
        r#"no plugin has the strategy "erlang" (searched DIR): "erlang" is a connector"#
    );
    assert_eq!(connector.help, "possible: `epmd`, `gossip`");
}

#[test]
fn an_unknown_name_can_belong_to_a_rejected_file() {
    let directory = scratch_directory();
    write(&directory.path().join("a.so"), b"text");
    let error = unknown_strategy(directory.path(), "gossip");
    assert_eq!(
        error.message,
        r#"no plugin has the strategy "gossip" (searched DIR): DIR/a.so is not loaded: not a shared library: it starts with "text""#
    );
    assert_eq!(error.help, "remove it from the plugin directory");
    assert_eq!(error.cause, LookupErrorCause::Rejected);
}

#[test]
fn an_unknown_name_without_any_plugin_has_the_directory() {
    let directory = scratch_directory();
    let error = unknown_strategy(directory.path(), "gossip");
    assert_eq!(error.message, r#"no plugin has the strategy "gossip" (searched DIR)"#);
    assert_eq!(
        error.help,
        "add the plugin to DIR, choose another directory with --plugins, or install cluster-host with Cargo, \
         which builds the standard strategies in"
    );
    let error = unknown_strategy(&directory.path().join("missing"), "gossip");
    assert_eq!(
        error.message,
        r#"no plugin has the strategy "gossip" (searched DIR): the plugin directory DIR cannot be read: No such file or directory (os error 2)"#
    );
}

#[test]
fn the_error_for_an_unknown_name_mentions_a_file_that_was_ignored_for_its_name() {
    let directory = scratch_directory();
    write(&directory.path().join("libstrategy_x.so.1"), &with_exports(&plugin(), "s:x"));

    let error = unknown_strategy(directory.path(), "x");
    assert!(error.message.contains("DIR/libstrategy_x.so.1 has it"), "{error}");
    assert!(!unknown_strategy(directory.path(), "y").message.contains("libstrategy_x"));
}
