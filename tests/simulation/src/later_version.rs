//! Messages of the failure detector, as a later version could write them.

use cluster_detector::Message;
use minicbor::{Decoder, Encoder, data::Type};

/// Number of a field, and of a message, that no version has yet.
const UNKNOWN: u32 = 1_000;

/// Returns what a receiver reads of a new kind of message, and of this message with a further field in each map.
pub(crate) fn extend(message: &Message) -> [Message; 2] {
    let bytes = message.encode();
    let write = || -> Result<_, Box<dyn std::error::Error>> {
        let [mut unknown, mut extended] = [(); 2].map(|()| Encoder::new(Vec::new()));
        unknown.map(3)?.u8(0)?.u8(7)?.u8(2)?.encode([1, 2])?.u8(3)?.array(2)?.u32(UNKNOWN)?.map(0)?;
        let mut decoder = Decoder::new(&bytes);
        while let start = decoder.position()
            && start < bytes.len()
        {
            match decoder.datatype()? {
                Type::Map => {
                    _ = extended
                        .map(decoder.map()?.unwrap_or(0) + 1)?
                        .u32(UNKNOWN)?
                        .encode(("new", [1, 2]))?;
                }
                Type::Array => _ = extended.array(decoder.array()?.unwrap_or(0))?,
                _ => {
                    decoder.skip()?;
                    extended.writer_mut().extend(&bytes[start..decoder.position()]);
                }
            }
        }
        Ok([unknown, extended].map(Encoder::into_writer))
    };
    let messages = write().unwrap_or_else(|error| panic!("{error}"));
    messages.map(|bytes| Message::decode(&bytes).unwrap_or_else(|| panic!("cannot read {bytes:02x?}")))
}
