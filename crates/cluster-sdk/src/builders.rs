//! Macro for builder methods.

/// Defines methods that set one field each, for a type that may grow.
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
pub(crate) use builders;
