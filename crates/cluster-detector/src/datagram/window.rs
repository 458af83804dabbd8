//! Replay protection, with the sliding window from [RFC 4303](https://www.rfc-editor.org/rfc/rfc4303#section-3.4.3).

/// Counters that have arrived. Each of the last 128 is accepted once.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Window {
    highest: u64,
    /// Bit `n` stands for the counter `highest - n`.
    seen: u128,
}

impl Window {
    pub(crate) fn highest(self) -> u64 {
        self.highest
    }

    /// Returns the window with a counter added, or `None` if that counter may have arrived before.
    pub(crate) fn with(self, counter: u64) -> Option<Self> {
        let shift = |bits: u128, by: u64| bits.checked_shl(u32::try_from(by).ok()?);
        if counter > self.highest {
            let seen = shift(self.seen, counter - self.highest).unwrap_or_default();
            return Some(Self { highest: counter, seen: seen | 1 });
        }

        // The shift fails for a counter that is too old for the window.
        let bit = shift(1, self.highest - counter)?;
        (self.seen & bit == 0).then_some(Self { seen: self.seen | bit, ..self })
    }
}
