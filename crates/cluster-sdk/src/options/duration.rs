//! Durations in configs.

use std::{borrow::Cow, fmt, str::FromStr, time::Duration};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Duration in a config: `"500ms"`, `"30s"`, `"1m30s"`, `"1h"`, or a number of milliseconds as in libcluster.
///
/// A string has the [syntax of humantime](humantime::parse_duration). Fractions of a millisecond are dropped.
///
/// ```
/// use std::time::Duration;
/// use cluster_sdk::ConfigDuration;
/// let interval: ConfigDuration = "5s".parse()?;
/// assert_eq!(Duration::from(interval), Duration::from_secs(5));
/// assert_eq!(interval.to_string(), "5s");
/// # Ok::<(), cluster_sdk::ConfigDurationError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ConfigDuration(Duration);

/// The error returned when a string isn't a valid duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a duration: write \"500ms\", \"30s\", \"1m30s\", \"1h\" or a number of milliseconds")]
pub struct ConfigDurationError(String);

/// The most digits allowed in a string with units, which keeps the total from overflowing a [`Duration`].
const DIGITS_MAX: usize = 11;

impl ConfigDuration {
    /// Creates a duration from milliseconds.
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Self(Duration::from_millis(millis))
    }

    /// Creates a duration from seconds.
    #[must_use]
    pub const fn from_secs(secs: u64) -> Self {
        Self(Duration::from_secs(secs))
    }

    /// Returns the duration.
    #[must_use]
    pub const fn get(self) -> Duration {
        self.0
    }
}

impl From<ConfigDuration> for Duration {
    fn from(duration: ConfigDuration) -> Self {
        duration.0
    }
}

/// Fractions of a millisecond are neither printed nor serialized.
impl From<Duration> for ConfigDuration {
    fn from(duration: Duration) -> Self {
        Self(duration)
    }
}

impl FromStr for ConfigDuration {
    type Err = ConfigDurationError;

    fn from_str(text: &str) -> Result<Self, ConfigDurationError> {
        let with_units = || {
            let is_in_range = text.bytes().filter(u8::is_ascii_digit).count() <= DIGITS_MAX;
            // humantime reads `M` as months, but in a config it's a typo for minutes.
            let duration =
                (is_in_range && !text.contains('M')).then(|| humantime::parse_duration(text))?.ok()?;
            u64::try_from(duration.as_millis()).ok()
        };
        let millis = text.parse().ok().or_else(with_units);
        millis.map(Self::from_millis).ok_or_else(|| ConfigDurationError(text.chars().take(40).collect()))
    }
}

impl fmt::Display for ConfigDuration {
    /// Formats the duration so that it can be parsed back, such as `1m30s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole = Duration::from_millis(u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX));
        f.write_str(&humantime::format_duration(whole).to_string().replace(' ', ""))
    }
}

impl fmt::Debug for ConfigDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for ConfigDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ConfigDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct DurationVisitor;
        impl de::Visitor<'_> for DurationVisitor {
            type Value = ConfigDuration;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a duration such as \"30s\" or a number of milliseconds")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<ConfigDuration, E> {
                text.parse().map_err(E::custom)
            }
            fn visit_u64<E: de::Error>(self, millis: u64) -> Result<ConfigDuration, E> {
                Ok(ConfigDuration::from_millis(millis))
            }
            fn visit_i64<E: de::Error>(self, millis: i64) -> Result<ConfigDuration, E> {
                let negative = |_| E::invalid_value(de::Unexpected::Signed(millis), &self);
                u64::try_from(millis).map(ConfigDuration::from_millis).map_err(negative)
            }
        }
        deserializer.deserialize_any(DurationVisitor)
    }
}

impl JsonSchema for ConfigDuration {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "ConfigDuration".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "title": "duration",
            "description": "a duration: \"500ms\", \"30s\", \"1m30s\", \"1h\", or a number of milliseconds",
            "anyOf": [{ "type": "string" }, { "type": "integer", "minimum": 0 }],
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_parsed_and_printed() {
        for (text, millis, shown) in [
            ("500ms", 500, "500ms"),
            ("30s", 30_000, "30s"),
            ("5m", 300_000, "5m"),
            ("90m", 5_400_000, "1h30m"),
            ("1m30s", 90_000, "1m30s"),
            ("1.5s", 1_500, "1s500ms"),
            ("1500us", 1, "1ms"),
            ("1h", 3_600_000, "1h"),
            ("1000", 1_000, "1s"),
            ("10 s", 10_000, "10s"),
            ("0", 0, "0s"),
        ] {
            let duration: ConfigDuration = text.parse().unwrap();
            assert_eq!((duration.get().as_millis(), duration.to_string().as_str()), (millis, shown));
            assert_eq!(duration.to_string().parse(), Ok(duration));
        }
        for bad in ["", "s", "5x", "-1s", "1m30", "1M", "99999999999999999999s", "99999999999y", "٣s"] {
            assert!(bad.parse::<ConfigDuration>().is_err(), "{bad}");
        }
    }

    #[test]
    fn numbers_are_milliseconds() {
        let parse = |json: &str| serde_json::from_str::<ConfigDuration>(json).map_err(|err| err.to_string());
        assert_eq!(parse("1500"), Ok(ConfigDuration::from_millis(1_500)));
        assert_eq!(parse(r#""2s""#), Ok(ConfigDuration::from_secs(2)));
        for (json, reason) in [
            ("-1", "invalid value: integer `-1`, expected a duration such as"),
            ("1.5", "invalid type: floating point `1.5`, expected a duration such as"),
            (r#""soon""#, r#""soon" is not a duration: write "500ms", "30s", "1m30s", "1h" or a number"#),
        ] {
            let err = parse(json).unwrap_err();
            assert!(err.starts_with(reason), "{err}");
        }
    }
}
