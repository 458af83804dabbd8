//! Tests of the structure: the crates follow the graph in ARCHITECTURE.md, a module imports only from layers below it, the
//! trunk only imports a leaf where it starts it, and no files import each other.
//!
//! An import is a path that begins with `crate`, `super` or `self`, with or without `use`. So a module may call
//! its submodules by their names, as `cli` calls its commands, while they use its items.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

/// Modules of `cluster-host`, from the highest layer to the lowest.
const LAYERS: [&str; 17] = [
    "cli",
    "host",
    "api",
    "dns",
    "reload",
    "resolved",
    "check",
    "hooks",
    "state",
    "status",
    "config",
    "net",
    "io",
    "shared_call",
    "text",
    "clock",
    "platform",
];

/// Parts of `cluster-sdk`, from the highest layer to the lowest.
const SDK_LAYERS: [&str; 9] =
    ["abi", "tools", "testing", "typed_options", "host", "runtime", "authoring", "options", "interface"];

/// The files of `cluster-sdk` that import from a higher layer, each with the file that it imports from.
const SDK_EXCEPTIONS: [(&str, &str); 2] = [
    // An `anyhow::Error` only reveals the fix in an HTTP error to code that names the error's type.
    ("authoring::error_reason", "tools::http::error"),
    // The macros expand in an author's crate, which only sees the public paths.
    ("runtime::macros", "abi"),
];

/// The modules that join the trunk's crates into a daemon. See ARCHITECTURE.md.
const DAEMON_TRUNK: [&str; 4] = ["config", "resolved", "reload", "host"];

/// The daemon's leaves, each with the modules of the trunk that start it.
const DAEMON_LEAVES: [(&str, &[&str]); 6] = [
    ("api", &["host"]),
    // Each configuration's checks are given to the checker that the host has started.
    ("check", &["host", "reload", "resolved"]),
    ("cli", &[]),
    ("dns", &["host"]),
    // A reload starts the hooks that were added.
    ("hooks", &["host", "reload"]),
    // A reload saves the services' options.
    ("state", &["host", "reload"]),
];

/// Path of a module or an item, such as `["api", "routes"]`. The path of `lib.rs` is empty.
type ModulePath = Vec<String>;

/// The files that each file of a crate imports from.
type Imports = BTreeMap<ModulePath, BTreeSet<ModulePath>>;

#[test]
fn modules_import_only_from_layers_below() {
    assert_eq!(upward_imports("cluster-host", &LAYERS), [], "see LAYERS");
}

#[test]
fn the_parts_of_the_sdk_import_only_from_those_below() {
    let exceptions = SDK_EXCEPTIONS.map(|(from, to)| (from.to_owned(), to.to_owned()));
    assert_eq!(upward_imports("crates/cluster-sdk", &SDK_LAYERS), exceptions, "see SDK_LAYERS");
}

#[test]
fn the_trunk_imports_a_leaf_only_where_it_starts_it() {
    let daemon = imports("cluster-host");
    for (leaf, expected) in DAEMON_LEAVES {
        let mut in_trunk = importers(&daemon, leaf);
        in_trunk.retain(|module| DAEMON_TRUNK.contains(&module.as_str()));
        assert_eq!(in_trunk, expected, "the trunk's modules that import {leaf}");
    }

    assert_eq!(importers(&daemon, "api::page"), ["server"]);
    assert_eq!(importers(&imports("crates/cluster-detector"), "disconnect_vote"), ["fuzz", "protocol"]);
    assert_eq!(
        importers(&imports("crates/libcluster-engine"), "controller::failure_detector::disconnect_vote"),
        ["mod"]
    );
}

/// The simulation can only run the controller as long as that leaves clocks, sockets and tasks to its caller.
#[test]
fn the_controller_does_no_io() {
    let engine = imports("crates/libcluster-engine");
    for module in ["driver", "clock", "platform", "writer", "runtime_thread"] {
        let importers = importers(&engine, module);
        assert!(!importers.iter().any(|it| it == "controller"), "the controller imports {module}");
    }

    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/libcluster-engine/src");
    let mut paths = vec![source.join("controller.rs"), source.join("controller")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        // A command carries a channel for its answer, which needs no runtime.
        let text = fs::read_to_string(&path).unwrap().replace("tokio::sync::oneshot", "");
        for forbidden in ["tokio::", "std::fs", "thread::", "Interfaces::read", "fastrand::u64", "Rng::new"] {
            assert!(!text.contains(forbidden), "{} uses {forbidden}", path.display());
        }
    }
}

#[test]
fn each_crate_uses_only_what_the_architecture_allows() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let graph = crate_graph(&fs::read_to_string(root.join("ARCHITECTURE.md")).unwrap());

    for package in packages() {
        let manifest: toml::Table =
            fs::read_to_string(root.join(&package).join("Cargo.toml")).unwrap().parse().unwrap();
        let name = manifest["package"]["name"].as_str().unwrap();
        let row =
            if name.starts_with("strategy-") && !graph.contains_key(name) { "strategy-*" } else { name };
        let direct = graph.get(row).unwrap_or_else(|| panic!("ARCHITECTURE.md has no row for {name}"));

        let mut used = BTreeSet::new();
        for (dependency, options) in manifest["dependencies"].as_table().unwrap() {
            // Only the daemon's `main.rs` links our strategies. Its library can't use them, because `make lint` builds
            // it without optional dependencies.
            let is_for_main = name == "cluster-host" && options.get("optional").is_some();
            if (graph.contains_key(dependency) || dependency.starts_with("strategy-")) && !is_for_main {
                used.insert(dependency.clone());
            }
        }
        assert!(direct.is_subset(&used), "{name} no longer uses all of {direct:?}");
        assert!(
            used.is_subset(&reachable(&graph, row)),
            "{name} uses {used:?}, but ARCHITECTURE.md has {direct:?}"
        );
    }
}

#[test]
fn files_do_not_import_each_other() {
    for package in packages() {
        assert_no_cycle(&package);
    }
}

#[test]
fn a_path_without_use_is_an_import() {
    let code = "fn load() { super::run::config_error(\"do not use this file\"); }";
    let (_, imported) = read_imports(code, &vec!["cli".to_owned(), "plugins".to_owned()]);
    assert_eq!(imported, [["cli", "run", "config_error"]]);
}

/// Returns the directories of the product's crates.
fn packages() -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut packages = Vec::new();
    for parent in [".", "crates", "plugins"] {
        for entry in fs::read_dir(root.join(parent)).unwrap().map(Result::unwrap) {
            let name = entry.file_name().into_string().unwrap();
            let is_crate = ["Cargo.toml", "src"].iter().all(|it| entry.path().join(it).exists());
            if is_crate && name != "benches" {
                packages.push(format!("{parent}/{name}"));
            }
        }
    }
    packages
}

/// Reads the first table: each crate, with those in its last column.
fn crate_graph(architecture: &str) -> BTreeMap<String, BTreeSet<String>> {
    let table = architecture
        .lines()
        .skip_while(|line| !line.starts_with('|'))
        .take_while(|line| line.starts_with('|'));
    let names = |cell: &str| Vec::from_iter(cell.split('`').skip(1).step_by(2).map(str::to_owned));

    let mut graph = BTreeMap::new();
    for row in table.skip(2) {
        let cells = Vec::from_iter(row.split('|'));
        let name = names(cells[1])[0].rsplit('/').next().unwrap().to_owned();
        graph.insert(name, names(cells[3]).into_iter().collect());
    }
    graph
}

/// Returns the crates that one builds on, directly or not.
fn reachable(graph: &BTreeMap<String, BTreeSet<String>>, name: &str) -> BTreeSet<String> {
    let below = graph[name].iter().flat_map(|direct| reachable(graph, direct));
    below.chain(graph[name].iter().cloned()).collect()
}

/// Returns each file that imports from a higher layer, with the file that it imports from.
fn upward_imports(package: &str, layers: &[&str]) -> Vec<(String, String)> {
    let layer = |path: &ModulePath| {
        let first = path.first()?;
        Some(layers.iter().position(|name| first == name).unwrap_or_else(|| panic!("{first} has no layer")))
    };

    let mut upward = Vec::new();
    for (module, imported) in imports(package) {
        // What the crate's root doesn't get from a layer comes from another crate.
        let is_above = |target: &&ModulePath| layer(target).is_some() && layer(target) < layer(&module);
        for target in imported.iter().filter(is_above) {
            upward.push((module.join("::"), target.join("::")));
        }
    }
    upward
}

/// Returns the siblings of a module that import from it, in alphabetical order. Their parent is called `mod`, and any
/// other module goes by its whole path.
fn importers(imports: &Imports, module: &str) -> Vec<String> {
    let module: ModulePath = module.split("::").map(str::to_owned).collect();
    let parent = &module[..module.len() - 1];

    let mut importers = BTreeSet::new();
    for (file, imported) in imports {
        if file.starts_with(&module) || !imported.iter().any(|target| target.starts_with(&module)) {
            continue;
        }

        importers.insert(match file.strip_prefix(parent) {
            Some([sibling, ..]) => sibling.clone(),
            Some([]) => "mod".to_owned(),
            None => file.join("::"),
        });
    }
    Vec::from_iter(importers)
}

fn assert_no_cycle(package: &str) {
    let mut remaining = imports(package);
    let is_leaf = |imported: &BTreeSet<ModulePath>, remaining: &BTreeMap<ModulePath, _>| {
        !imported.iter().any(|target| remaining.contains_key(target))
    };
    while let Some(leaf) =
        remaining.iter().find(|(_, imported)| is_leaf(imported, &remaining)).map(|(module, _)| module.clone())
    {
        remaining.remove(&leaf);
    }
    assert!(
        remaining.is_empty(),
        "these files of {package} import each other, or from such files: {:#?}",
        remaining.keys()
    );
}

/// Returns the files that each file imports from. An item that a module re-exports belongs to the file that
/// defines it.
fn imports(package: &str) -> Imports {
    let mut files = BTreeMap::new();
    read_directory(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../{package}/src")),
        &ModulePath::new(),
        &mut files,
    );
    let reexports: BTreeMap<ModulePath, &ModulePath> = files
        .iter()
        .flat_map(|(module, (reexported, _))| reexported.iter().map(move |target| (module, target)))
        .filter_map(|(module, target)| Some((join(module, target.last()?), target)))
        .collect();
    let file_of = |item: &ModulePath| {
        let mut item = item;
        while let Some(original) = reexports.get(item) {
            item = original;
        }
        let parents = (0..=item.len()).rev().map(|length| item[..length].to_vec());
        parents.into_iter().find(|module| files.contains_key(module)).unwrap()
    };
    let imports = files.iter().map(|(module, (_, imported))| {
        let imported = imported.iter().map(file_of).filter(|target| target != module);
        (module.clone(), imported.collect())
    });
    imports.collect()
}

/// Reads the items that each file re-exports, and those that it imports.
fn read_directory(
    directory: &Path,
    parent: &ModulePath,
    files: &mut BTreeMap<ModulePath, (Vec<ModulePath>, Vec<ModulePath>)>,
) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        match (name, path.extension().is_some_and(|extension| extension == "rs")) {
            ("tests" | "main", _) => {}
            (_, false) if path.is_dir() => read_directory(&path, &join(parent, name), files),
            (_, false) => {}
            (_, true) => {
                let module = if name == "lib" { parent.clone() } else { join(parent, name) };
                let text = fs::read_to_string(&path).unwrap();
                files.insert(module.clone(), read_imports(&text, &module));
            }
        }
    }
}

fn read_imports(text: &str, module: &ModulePath) -> (Vec<ModulePath>, Vec<ModulePath>) {
    let (mut reexported, mut imported) = (Vec::new(), Vec::new());
    let text = text.split("\nmod tests {").next().unwrap();
    let code: String = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    for statement in code.split(';') {
        let Some((before, tree)) = split_use(statement) else {
            imported.extend(inline_paths(statement).filter_map(|path| absolute(path, module)));
            continue;
        };
        imported.extend(inline_paths(before).filter_map(|path| absolute(path, module)));
        let items = if before.trim_end().ends_with("pub") || before.trim_end().ends_with(')') {
            &mut reexported
        } else {
            &mut imported
        };
        items.extend(expand(&tree.replace(' ', "")).iter().filter_map(|path| absolute(path, module)));
    }
    (reexported, imported)
}

/// Splits a statement that ends with a `use` declaration into the code before `use`, and the imported paths.
fn split_use(statement: &str) -> Option<(&str, &str)> {
    let is_tree = |tree: &str| tree.chars().all(|it| is_in_path(it) || " ,{}*".contains(it));
    statement.rsplit_once("use ").filter(|(_, tree)| is_tree(tree))
}

/// Returns the paths that code names without `use`, such as `super::run::run`.
fn inline_paths(code: &str) -> impl Iterator<Item = &str> {
    code.split(|character| !is_in_path(character)).filter(|word| word.contains("::"))
}

fn is_in_path(character: char) -> bool {
    character.is_alphanumeric() || "_:".contains(character)
}

/// Expands `a::{b, c::{d, e}}` to `a::b`, `a::c::d` and `a::c::e`.
fn expand(tree: &str) -> Vec<String> {
    let Some((prefix, rest)) = tree.split_once('{') else { return vec![tree.to_owned()] };
    let mut depth = 0;
    let parts = rest.strip_suffix('}').unwrap_or(rest).split(|character| {
        depth += i32::from(character == '{') - i32::from(character == '}');
        character == ',' && depth == 0
    });
    parts.filter(|part| !part.is_empty()).flat_map(expand).map(|path| format!("{prefix}{path}")).collect()
}

/// Returns the path from the root of the crate, or `None` for other crates.
fn absolute(path: &str, module: &ModulePath) -> Option<ModulePath> {
    let mut names: Vec<String> = path.split("::").map(str::to_owned).collect();
    let mut base = match names.remove(0).as_str() {
        "crate" => ModulePath::new(),
        "self" => module.clone(),
        "super" => module[..module.len() - 1].to_vec(),
        _ => return None,
    };
    while names.first().is_some_and(|name| name == "super") {
        names.remove(0);
        base.pop();
    }
    base.append(&mut names);
    Some(base)
}

fn join(module: &ModulePath, name: &str) -> ModulePath {
    let mut path = module.clone();
    path.push(name.to_owned());
    path
}
