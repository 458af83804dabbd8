//! Kinds of objects, and verbs of requests.

/// A kind of object that the server supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// `EndpointSlice` of `discovery.k8s.io/v1`.
    EndpointSlice,
    /// `Endpoints` of the core group.
    Endpoints,
    /// `Pod` of the core group.
    Pod,
}

/// The type of a request, as in RBAC rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verb {
    /// List objects.
    List,
    /// Watch changes.
    Watch,
}

impl Kind {
    pub(crate) const ALL: [Self; 3] = [Self::EndpointSlice, Self::Endpoints, Self::Pod];

    /// Returns the name of the kind in objects.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::EndpointSlice => "EndpointSlice",
            Self::Endpoints => "Endpoints",
            Self::Pod => "Pod",
        }
    }

    /// Returns the name of the resource in paths.
    pub(crate) const fn resource(self) -> &'static str {
        match self {
            Self::EndpointSlice => "endpointslices",
            Self::Endpoints => "endpoints",
            Self::Pod => "pods",
        }
    }

    pub(crate) const fn api_version(self) -> &'static str {
        match self {
            Self::EndpointSlice => "discovery.k8s.io/v1",
            Self::Endpoints | Self::Pod => "v1",
        }
    }

    /// Returns the API group. The core group has no name.
    pub(crate) fn group(self) -> Option<&'static str> {
        self.api_version().strip_suffix("/v1")
    }
}
