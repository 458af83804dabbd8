//! Defines the builders with which programs configure our strategies. Not covered by the compatibility promise.
//!
//! A builder only collects JSON. The defaults, the validation and each option's documentation stay with the
//! strategy's config type, so they are the same as for a config file.

use std::{fmt, path::PathBuf, time::Duration};

use serde_json::{Map, Value};

use crate::Secret;

/// The options that have been set so far.
#[derive(Clone, Default)]
pub struct OptionTable(Map<String, Value>);

impl OptionTable {
    /// Sets an option, replacing any earlier value.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.0.insert(key.to_owned(), value.into());
        self
    }
}

impl From<OptionTable> for Value {
    fn from(table: OptionTable) -> Self {
        Self::Object(table.0)
    }
}

impl fmt::Debug for OptionTable {
    /// Omits the values, which may be secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// Converts a secret without masking it.
#[must_use]
pub fn secret(secret: Secret) -> Value {
    secret.into_config()
}

/// Converts a duration to milliseconds.
#[must_use]
pub fn duration(duration: Duration) -> Value {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX).into()
}

/// Converts a path. JSON can only hold UTF-8, so any other path is later reported as missing.
pub fn path(path: impl Into<PathBuf>) -> Value {
    path.into().to_string_lossy().into()
}

/// Defines a builder with one setter for each listed field of a config type. Constructors are written by hand.
///
/// A field's type is a single name, `[T]` for a list, or `{T}` for a table. With `=> KIND(NAME) in PLUGIN`, the builder
/// converts into a [`Configured`](crate::Configured).
#[doc(hidden)]
#[macro_export]
macro_rules! typed_options {
    (
        $(#[$meta:meta])*
        pub struct $builder:ident for $config:ident $(=> $kind:ident($name:literal) in $plugin:path)? {
            $($option:ident: $type:tt,)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone)]
        #[must_use]
        pub struct $builder($crate::typed_options::OptionTable);

        impl $builder {
            fn empty() -> Self {
                Self($crate::typed_options::OptionTable::default())
            }

            $(
                #[doc = concat!(
                    "Sets [`", stringify!($option), "`](crate::", stringify!($config),
                    "#structfield.", stringify!($option), ")."
                )]
                pub fn $option(self, $option: $crate::__option_type!($type)) -> Self {
                    Self(self.0.with(stringify!($option), $crate::__option_value!($type, $option)))
                }
            )*
        }

        $(
            impl From<$builder> for $crate::Configured {
                fn from(options: $builder) -> Self {
                    Self::linked($plugin(), $crate::ExportKind::$kind, $name, options.0.into())
                }
            }
        )?
    };
}

/// The type of a setter's argument.
#[doc(hidden)]
#[macro_export]
macro_rules! __option_type {
    (String) => { impl Into<String> };
    (PathBuf) => { impl Into<::std::path::PathBuf> };
    ([$item:tt]) => { impl IntoIterator<Item = $crate::__option_type!($item)> };
    ({$item:tt}) => { impl IntoIterator<Item = (impl Into<String>, $crate::__option_type!($item))> };
    ($type:ident) => { $type };
}

/// Converts a setter's argument to JSON.
#[doc(hidden)]
#[macro_export]
macro_rules! __option_value {
    (String, $value:ident) => {
        $crate::serde_json::Value::String($value.into())
    };
    (PathBuf, $value:ident) => {
        $crate::typed_options::path($value)
    };
    (Duration, $value:ident) => {
        $crate::typed_options::duration($value)
    };
    (Secret, $value:ident) => {
        $crate::typed_options::secret($value)
    };
    ([$item:tt], $value:ident) => {
        $crate::serde_json::Value::from_iter(
            $value.into_iter().map(|item| $crate::__option_value!($item, item)),
        )
    };
    ({$item:tt}, $value:ident) => {
        $crate::serde_json::Value::from_iter(
            $value.into_iter().map(|(key, item)| (key, $crate::__option_value!($item, item))),
        )
    };
    ($type:ident, $value:ident) => {
        $crate::serde_json::json!($value)
    };
}
