//! A macro for builder methods.

/// Defines one `with_*` setter per field, for types that may gain more fields.
#[doc(hidden)]
#[macro_export]
macro_rules! builders {
    ($($method:ident($field:ident: $type:ty)),+ $(,)?) => {$(
        #[doc = concat!("Sets [`", stringify!($field), "`](Self#structfield.", stringify!($field), ").")]
        #[must_use]
        pub fn $method(mut self, $field: $type) -> Self {
            self.$field = $field;
            self
        }
    )+};
}
