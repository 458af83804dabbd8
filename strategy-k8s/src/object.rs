//! Minimal types for the API objects that we read.
//!
//! The types in `k8s-openapi` have many more fields, which we would parse and throw away for thousands of
//! objects.

mod endpoints;
mod meta;
mod pod;
mod slice;

use std::{fmt, sync::Arc};

use kube::{Resource, core::NamespaceResourceScope};
use serde::de::DeserializeOwned;

pub(crate) use self::{
    endpoints::Endpoints,
    pod::Pod,
    slice::{EndpointSlice, SERVICE_NAME},
};
use crate::{config::IpFamily, endpoint::Endpoint};

/// Kind of object that contains endpoints, as API paths and Roles refer to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ObjectKind {
    /// API group. It is empty for the core group.
    pub(crate) group: &'static str,
    pub(crate) plural: &'static str,
}

/// Object that contains endpoints.
pub(crate) trait Object:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + fmt::Debug
    + DeserializeOwned
    + Send
    + 'static
{
    /// Kind of the object.
    const KIND: ObjectKind;
    /// How many objects to request per page. A page is held in memory twice, as JSON and parsed.
    const PAGE: u32;

    /// Returns the endpoints. For a pod with both IP families, this is the address of the preferred family,
    /// by default its primary address.
    fn into_endpoints(self, prefer: Option<IpFamily>) -> Vec<Endpoint>;

    /// Returns the Service of the object and the IP family of its addresses, if all have the same.
    fn service(&self) -> Option<(&str, IpFamily)> {
        None
    }

    /// Whether the object lists only some of its addresses.
    fn is_truncated(&self) -> bool {
        false
    }

    /// Returns the namespace and the name.
    fn key(&self) -> ObjectKey {
        let text = |text: &Option<String>| text.as_deref().unwrap_or_default().into();
        ObjectKey { namespace: text(&self.meta().namespace), name: text(&self.meta().name) }
    }
}

/// Namespace and name of an object.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ObjectKey {
    pub(crate) namespace: Arc<str>,
    pub(crate) name: Arc<str>,
}

/// The objects that one watcher is responsible for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Scope<'a> {
    All,
    Namespace(&'a str),
}

impl ObjectKey {
    pub(crate) fn is_in(&self, scope: Scope<'_>) -> bool {
        match scope {
            Scope::All => true,
            Scope::Namespace(namespace) => *namespace == *self.namespace,
        }
    }
}

impl<'a> Scope<'a> {
    /// Returns the scope of a request to the API server, which covers all namespaces unless it names one.
    pub(crate) fn of(namespace: Option<&'a str>) -> Self {
        namespace.map_or(Self::All, Self::Namespace)
    }
}

/// Implements `kube::Resource`, which defines the API path, for an [`Object`] that is named as in the API.
macro_rules! resource {
    ($object:ident) => {
        impl kube::Resource for $object {
            type DynamicType = ();
            type Scope = kube::core::NamespaceResourceScope;

            fn kind((): &()) -> std::borrow::Cow<'_, str> {
                stringify!($object).into()
            }
            fn group((): &()) -> std::borrow::Cow<'_, str> {
                Self::KIND.group.into()
            }
            fn version((): &()) -> std::borrow::Cow<'_, str> {
                "v1".into()
            }
            fn plural((): &()) -> std::borrow::Cow<'_, str> {
                Self::KIND.plural.into()
            }
            fn meta(&self) -> &kube::core::ObjectMeta {
                &self.metadata.object
            }
            fn meta_mut(&mut self) -> &mut kube::core::ObjectMeta {
                &mut self.metadata.object
            }
        }
    };
}
use resource;

#[cfg(test)]
mod tests;
