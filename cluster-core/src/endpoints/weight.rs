//! An instance's share of its service's requests, which proxies read from SRV records.

/// The attribute that has the weight.
pub const WEIGHT_ATTRIBUTE: &str = "weight";
/// The weight of an instance without a valid one. It lets a canary have about 1 % beside a single other instance.
pub const WEIGHT_DEFAULT: u8 = 100;
/// Advice for a weight that [`parse_weight`] refuses.
pub const WEIGHT_HELP: &str = "write a whole number from 0 to 255; until then, it counts as 100";

/// Reads a weight. The limit is that of `HAProxy`.
#[must_use]
pub fn parse_weight(value: &str) -> Option<u8> {
    value.trim().parse().ok()
}
