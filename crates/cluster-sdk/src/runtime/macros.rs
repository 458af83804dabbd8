//! Macros for defining a plugin's exports and options.

/// Exports strategies and connectors from a shared library. Also defines `pub fn plugin()` for programs
/// that link the crate directly.
///
/// ```standalone_crate
/// # mod example {
/// # use cluster_sdk::{Context, Discover, Result, View, schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # pub struct Config {}
/// # struct Dns;
/// # impl Discover for Dns {
/// #     const NAME: &'static str = "dns";
/// #     type Config = Config;
/// #     fn new(_: &Config) -> Result<Self> { Ok(Self) }
/// #     async fn discover(&mut self, _: &Config, _: &Context) -> Result<View> { Ok(View::complete([])) }
/// # }
/// cluster_sdk::export_plugin!(discover: [Dns]);
/// # }
/// assert_eq!(example::plugin().handshake().exports().collect::<Vec<_>>().len(), 1);
/// ```
///
/// The macro takes the lists `strategies`, `discover`, `registries` and `connectors`, in any order. Duplicate or
/// invalid names fail to compile. To support both loading and linking, set `crate-type = ["cdylib", "rlib"]`.
#[macro_export]
macro_rules! export_plugin {
    ($($lists:tt)*) => {
        /// Returns the plugin, for programs that link it.
        #[must_use]
        pub fn plugin() -> &'static $crate::abi::PluginEntry {
            $crate::__plugin_statics!($($lists)*);
            #[unsafe(export_name = concat!("libcluster_plugin_v2__", env!("CARGO_CRATE_NAME")))]
            static ENTRY: $crate::abi::PluginEntry = $crate::__plugin_entry!();
            &ENTRY
        }
    };
}

/// Like [`export_plugin!`](crate::export_plugin), but doesn't export a symbol. Use it for strategies and connectors
/// that are built into a program.
///
/// # Examples
///
/// ```
/// # use cluster_sdk::{Context, Discover, Node, Result, View, schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// # struct Here;
/// # impl Discover for Here {
/// #     const NAME: &'static str = "here";
/// #     type Config = Config;
/// #     fn new(_: &Config) -> Result<Self> { Ok(Self) }
/// #     async fn discover(&mut self, _: &Config, _: &Context) -> Result<View> {
/// #         Ok(View::complete([Node::try_new("a@h")?]))
/// #     }
/// # }
/// cluster_sdk::plugin!(discover: [Here]);
///
/// let exports: Vec<_> = plugin().handshake().exports().collect();
/// assert_eq!(exports, [(cluster_sdk::ExportKind::Strategy, "here")]);
/// ```
#[macro_export]
macro_rules! plugin {
    ($($lists:tt)*) => {
        /// Returns the plugin, for programs that link it.
        #[must_use]
        pub fn plugin() -> &'static $crate::abi::PluginEntry {
            $crate::__plugin_statics!($($lists)*);
            static ENTRY: $crate::abi::PluginEntry = $crate::__plugin_entry!();
            &ENTRY
        }
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! __plugin_statics {
    ($($list:ident: [$($export:ty),* $(,)?]),* $(,)?) => {
        struct Exports;
        impl $crate::abi::Plugin for Exports {
            const EXPORTS: &'static [$crate::ExportDef] = &[$($($crate::__plugin_export!($list, $export)),*),*];
        }
        static HEADER: $crate::abi::LibHeader = $crate::abi::header::<Exports>();
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! __plugin_export {
    (strategies, $export:ty) => {
        $crate::ExportDef::strategy::<$export>()
    };
    (discover, $export:ty) => {
        $crate::ExportDef::discover::<$export>()
    };
    (registries, $export:ty) => {
        $crate::ExportDef::registry::<$export>()
    };
    (connectors, $export:ty) => {
        $crate::ExportDef::connector::<$export>()
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! __plugin_entry {
    () => {
        $crate::abi::PluginEntry::new::<Exports>(
            env!("CARGO_PKG_NAME"),
            env!("CARGO_PKG_VERSION"),
            env!("CARGO_PKG_REPOSITORY"),
            &HEADER,
        )
    };
}

/// Lets a type be written as a string in a config, by implementing `Deserialize` (through `FromStr`) and `JsonSchema`.
///
/// Parse errors are shown along with the option's location. You can list extra
/// [JSON Schema](https://json-schema.org/understanding-json-schema/reference/string) keys after the type.
///
/// ```
/// struct Zone(String);
///
/// impl std::str::FromStr for Zone {
///     type Err = &'static str;
///     fn from_str(text: &str) -> Result<Self, Self::Err> {
///         text.contains('-').then(|| Self(text.to_owned())).ok_or("write a zone such as eu-1")
///     }
/// }
///
/// cluster_sdk::string_option!(Zone, "examples": ["eu-1"]);
/// assert!(cluster_sdk::serde_json::from_str::<Zone>(r#""eu""#).is_err());
/// ```
#[macro_export]
macro_rules! string_option {
    ($type:ident $(, $($schema:tt)*)?) => {
        impl<'de> $crate::serde::Deserialize<'de> for $type {
            fn deserialize<D: $crate::serde::Deserializer<'de>>(
                deserializer: D,
            ) -> ::std::result::Result<Self, D::Error> {
                let text: ::std::string::String = $crate::serde::Deserialize::deserialize(deserializer)?;
                text.parse().map_err($crate::serde::de::Error::custom)
            }
        }

        impl $crate::schemars::JsonSchema for $type {
            fn inline_schema() -> bool {
                true
            }
            fn schema_name() -> ::std::borrow::Cow<'static, str> {
                ::std::stringify!($type).into()
            }
            fn json_schema(_: &mut $crate::schemars::SchemaGenerator) -> $crate::schemars::Schema {
                $crate::schemars::json_schema!({ "type": "string", $($($schema)*)? })
            }
        }
    };
}
