//! Writes the Role that grants a missing permission, ready for `kubectl apply`.

use std::fmt::{self, Display};

use cluster_sdk::serde_json::Value;

/// Kind of API object in an RBAC rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RbacResource {
    /// API group. It is empty for the core group.
    pub(crate) group: &'static str,
    pub(crate) plural: &'static str,
}

/// Role with its binding. `Display` formats it as YAML.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RoleManifest<'a> {
    pub(crate) resource: RbacResource,
    /// Namespace of the Role. `None` for a ClusterRole.
    pub(crate) namespace: Option<&'a str>,
    /// User name from the error message of the API server.
    pub(crate) user: &'a str,
}

/// Extracts the user name from the API server's "forbidden" message.
pub(crate) fn user_of(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once("User \"")?;
    Some(rest.split_once('"')?.0).filter(|user| !user.is_empty() && !user.contains(char::is_control))
}

/// Whether this is the user for requests without a token.
pub(crate) fn is_anonymous(user: &str) -> bool {
    user == "system:anonymous"
}

/// Quotes a YAML string, because it may look like a number. JSON strings are valid YAML.
fn quoted(name: &str) -> Value {
    Value::from(name)
}

impl Display for RoleManifest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource: RbacResource { group, plural }, namespace, user } = self;
        let (kind, place) = match namespace {
            Some(namespace) => ("Role", format!(", namespace: {}", quoted(namespace))),
            None => ("ClusterRole", String::new()),
        };
        let account = user.strip_prefix("system:serviceaccount:").and_then(|account| account.split_once(':'));
        let subject = match account {
            Some((home, name)) => {
                format!("kind: ServiceAccount, name: {}, namespace: {}", quoted(name), quoted(home))
            }
            None => format!("kind: User, apiGroup: rbac.authorization.k8s.io, name: {}", quoted(user)),
        };

        // `kubectl apply` replaces the subjects and the rules of an object with the same name. So each user and each
        // resource needs its own, or this fix would take a permission away from another application.
        let grantee = match account {
            Some((home, name)) => format!("{name}.{home}"),
            None => (*user).to_owned(),
        };
        let role =
            format!("{grantee}.{plural}").replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', ".");
        write!(
            f,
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
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLICES: RbacResource = RbacResource { group: "discovery.k8s.io", plural: "endpointslices" };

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
        .assert_eq(&RoleManifest { resource: SLICES, namespace: Some("demo"), user }.to_string());
    }

    #[test]
    fn a_fix_never_replaces_that_of_another_account_or_resource() {
        let pods = RbacResource { group: "", plural: "pods" };
        let names =
            [(SLICES, "store:shop"), (SLICES, "store:cart"), (SLICES, "test:shop"), (pods, "store:shop")]
                .map(|(resource, account)| {
                    let user = &format!("system:serviceaccount:{account}");
                    let text = RoleManifest { resource, namespace: Some("store"), user }.to_string();
                    text.lines().find(|line| line.starts_with("metadata:")).unwrap().to_owned()
                });
        assert_eq!(std::collections::BTreeSet::from(names).len(), 4);
    }

    #[test]
    fn cluster_role_for_another_user() {
        let pods = RbacResource { group: "", plural: "pods" };
        let text = RoleManifest { resource: pods, namespace: None, user: "jane@example" }.to_string();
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
