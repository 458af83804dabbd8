//! Reads the entries of a kubeconfig that one context uses. Like `kubectl`, this doesn't mind what is wrong with the others.
//!
//! A user can authenticate with a certificate, a token or `exec`. The auth providers `oidc` and `gcp` aren't supported,
//! because we build kube without the features for them.
//!
//! No error quotes the file, whose text may be a token, a key or a password.

use std::{fs, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster_sdk::{decode_lines, decode_text};
use kube::config::Kubeconfig;
use serde_json::{Map, Value, json};

/// The keys that name a PEM file. Each has a twin that ends in `-data`, with the file's contents.
const PEM_KEYS: [&str; 3] = ["certificate-authority", "client-certificate", "client-key"];

/// Returns a kubeconfig that has just the selected context, with its cluster and its user.
pub(super) fn read(path: &Path, context: Option<&str>) -> Result<Kubeconfig, String> {
    let bytes = fs::read(path).map_err(|err| err.to_string())?;
    let text = decode_text(&bytes).map_err(|err| err.to_string())?;
    let documents: Vec<Map<String, Value>> = serde_saphyr::from_multiple(&text).map_err(|err| {
        let place =
            err.location().map(|place| format!(" at line {} column {}", place.line(), place.column()));
        format!("not a valid kubeconfig{}", place.unwrap_or_default())
    })?;

    // As when files are merged, the first value wins.
    let values = |key: &'static str| documents.iter().filter_map(move |document| document.get(key));
    let entry = |list, name: Option<&Value>| {
        let mut entries = values(list).filter_map(Value::as_array).flatten();
        entries.find(|entry| name.is_some() && entry.get("name") == name).cloned()
    };
    let current = context.map(Value::from).or_else(|| values("current-context").next().cloned());
    let context = entry("contexts", current.as_ref());
    let used = |list, pointer| entry(list, context.as_ref().and_then(|context| context.pointer(pointer)));
    let (mut cluster, mut user) = (used("clusters", "/context/cluster"), used("users", "/context/user"));

    let directory = path.with_file_name("");
    for (entry, key) in [(&mut cluster, "cluster"), (&mut user, "user")] {
        if let Some(settings) = entry.as_mut().and_then(|entry| entry.get_mut(key)?.as_object_mut()) {
            resolve_files(settings, &directory)?;
        }
    }

    let selected = json!({
        "current-context": current,
        "contexts": context.as_slice(),
        "clusters": cluster.as_slice(),
        "users": user.as_slice(),
    });
    Kubeconfig::from_yaml(&selected.to_string()).map_err(|_quotes_the_file| {
        "the selected context, its cluster or its user has a missing or invalid setting".to_owned()
    })
}

/// Reads the PEM files of a cluster or a user, and makes its other paths start at `directory`.
fn resolve_files(settings: &mut Map<String, Value>, directory: &Path) -> Result<(), String> {
    for key in PEM_KEYS {
        let data_key = format!("{key}-data");
        if let Some(Value::String(file)) = settings.remove(key)
            && settings.get(&data_key).is_none_or(Value::is_null)
        {
            let pem = fs::read(directory.join(file)).map_err(|err| format!("cannot load {key}: {err}"))?;
            settings.insert(data_key, STANDARD.encode(decode_lines(&pem)).into());
        }
    }

    let resolve = |path: &mut String| *path = directory.join(&*path).to_string_lossy().into_owned();
    if let Some(Value::String(path)) = settings.get_mut("tokenFile") {
        resolve(path);
    }
    // A program without a slash is looked up in `PATH`.
    if let Some(Value::String(program)) = settings.get_mut("exec").and_then(|exec| exec.get_mut("command"))
        && program.contains('/')
    {
        resolve(program);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_entries_of_the_selected_context_matter() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("kubeconfig");
        let text = "
            current-context: shop
            clusters:
            - { name: shop, cluster: { server: 'https://10.0.0.1', certificate-authority: ca.pem } }
            - { name: old, cluster: { server: [], certificate-authority: gone.pem } }
            contexts:
            - { name: old, context: { user: old } }
            - { name: shop, context: { cluster: shop, user: web } }
            users:
            - { name: old, user: { auth-provider: { name: gcp, config: null } } }
            - { name: web, user: { tokenFile: token } }
        ";
        fs::write(&path, text).unwrap();
        fs::write(directory.path().join("ca.pem"), b"\xff\xfeP\0E\0M\0\r\0\n\0").unwrap();

        let Kubeconfig { clusters, auth_infos, .. } = read(&path, None).unwrap();

        let (cluster, user) =
            (clusters[0].cluster.as_ref().unwrap(), auth_infos[0].auth_info.as_ref().unwrap());
        assert_eq!(cluster.certificate_authority_data, Some(STANDARD.encode("PEM\n")));
        assert_eq!(user.token_file.as_deref(), directory.path().join("token").to_str());
        assert!(read(&path, Some("old")).unwrap_err().starts_with("the selected context"));
    }
}
