//! Writes the Role that grants a missing permission, ready for `kubectl apply`.

use cluster_sdk::serde_json::Value;

use crate::object::ObjectKind;

/// Extracts the user name from the API server's "forbidden" message.
pub(crate) fn user_of(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once("User \"")?;
    Some(rest.split_once('"')?.0).filter(|user| !user.is_empty() && !user.contains(char::is_control))
}

/// Returns a Role and its binding as YAML, or a ClusterRole if there is no `namespace`. `user` is the name in
/// the API server's error message.
pub(crate) fn role_manifest(resource: ObjectKind, namespace: Option<&str>, user: &str) -> String {
    let ObjectKind { group, plural } = resource;
    let (kind, place) = match namespace {
        Some(namespace) => ("Role", format!(", namespace: {}", quoted(namespace))),
        None => ("ClusterRole", String::new()),
    };
    let account = user.strip_prefix("system:serviceaccount:").and_then(|account| account.split_once(':'));
    let (subject, role) = match account {
        Some((home, name)) => (
            format!("kind: ServiceAccount, name: {}, namespace: {}", quoted(name), quoted(home)),
            format!("{name}.{home}.{plural}"),
        ),
        None => (
            format!("kind: User, apiGroup: rbac.authorization.k8s.io, name: {}", quoted(user)),
            format!("{user}.{plural}"),
        ),
    };

    // `kubectl apply` replaces the subjects and the rules of an object with the same name. So each user and each
    // resource needs its own, or this fix would take a permission away from another application.
    let role = role.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', ".");
    format!(
        "apiVersion: rbac.authorization.k8s.io/v1
kind: {kind}
metadata: {{ name: {role}{place} }}
rules:
- apiGroups: [\"{group}\"]
  resources: [\"{plural}\"]
  verbs: [\"list\", \"watch\"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {kind}Binding
metadata: {{ name: {role}{place} }}
roleRef: {{ apiGroup: rbac.authorization.k8s.io, kind: {kind}, name: {role} }}
subjects:
- {{ {subject} }}
"
    )
}

/// Quotes a YAML string, because it may look like a number. JSON strings are valid YAML.
fn quoted(name: &str) -> Value {
    Value::from(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLICES: ObjectKind = ObjectKind { group: "discovery.k8s.io", plural: "endpointslices" };

    #[test]
    fn finds_the_user_in_messages_of_the_api_server() {
        let denied = include_str!("../../tests/fixtures/kubernetes/status-403-endpointslices.json");
        let denied: Value = serde_json::from_str(denied).unwrap();
        let message = denied["message"].as_str().unwrap();
        assert_eq!(user_of(message), Some("system:serviceaccount:demo:nobody"));
        for other in ["", "User \"", "User \"\" cannot", "User \"a\u{1b}b\" cannot", "endpoints is forbidden"]
        {
            assert_eq!(user_of(other), None, "{other:?}");
        }
    }

    #[test]
    fn role_for_a_service_account() {
        let user = "system:serviceaccount:demo:nobody";
        expect_test::expect![[r#"
            apiVersion: rbac.authorization.k8s.io/v1
            kind: Role
            metadata: { name: nobody.demo.endpointslices, namespace: "demo" }
            rules:
            - apiGroups: ["discovery.k8s.io"]
              resources: ["endpointslices"]
              verbs: ["list", "watch"]
            ---
            apiVersion: rbac.authorization.k8s.io/v1
            kind: RoleBinding
            metadata: { name: nobody.demo.endpointslices, namespace: "demo" }
            roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: nobody.demo.endpointslices }
            subjects:
            - { kind: ServiceAccount, name: "nobody", namespace: "demo" }
        "#]]
        .assert_eq(&role_manifest(SLICES, Some("demo"), user));
    }

    #[test]
    fn a_fix_never_replaces_that_of_another_account_or_resource() {
        let pods = ObjectKind { group: "", plural: "pods" };
        let names =
            [(SLICES, "store:shop"), (SLICES, "store:cart"), (SLICES, "test:shop"), (pods, "store:shop")]
                .map(|(resource, account)| {
                    let user = &format!("system:serviceaccount:{account}");
                    let text = role_manifest(resource, Some("store"), user);
                    text.lines().find(|line| line.starts_with("metadata:")).unwrap().to_owned()
                });
        assert_eq!(std::collections::BTreeSet::from(names).len(), 4);
    }

    #[test]
    fn cluster_role_for_another_user() {
        let pods = ObjectKind { group: "", plural: "pods" };
        let text = role_manifest(pods, None, "jane@example");
        for part in [
            "kind: ClusterRole\n",
            "kind: ClusterRoleBinding\n",
            "apiGroups: [\"\"]",
            "name: \"jane@example\"",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
        assert!(!text.contains("namespace"), "{text}");
    }
}
