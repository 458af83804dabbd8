//! Entry point of `make fuzz`.

use std::{hint::black_box, sync::Arc};

use cluster_sdk::{
    Report, ReportError,
    host::{CallDecoder, Exit, HostCallbacks, InstanceStatus, LogRecord, RawHostCalls as _, decode_error},
};

use super::{
    frame::{FrameReader, TO_HOST_BYTES_MAX},
    message::ToHost,
};

/// Size of one read. It is small, so that frames arrive in parts.
const READ_BYTES: usize = 100;

/// Decodes the input as the frames from a plugin process, including the calls and nodes in them.
pub fn plugin_frame(input: &[u8]) {
    let decoder = CallDecoder::new(Arc::new(NodeReader));
    decoder.expect(1);
    let mut reader = FrameReader::new(TO_HOST_BYTES_MAX);
    for received in input.chunks(READ_BYTES) {
        reader.buffer().extend_from_slice(received);
        while let Some(message) = reader.next_message().transpose() {
            match message {
                Ok(ToHost::Call(call)) => drop(decoder.call(call)),
                Ok(ToHost::Response { code, body }) => drop(decode_error(code, body)),
                Err(_) => return,
            }
        }
    }
}

/// Host that only reads the reported nodes.
struct NodeReader;

impl HostCallbacks for NodeReader {
    fn report(&self, report: Report) -> Result<(), ReportError> {
        let records = match report {
            Report::Reset(view) => view.nodes,
            Report::Apply(changes) => changes.upserts,
        };
        for node in records.iter().filter_map(|record| record.to_node().ok()) {
            black_box((node.addresses().count(), node.attribute_map(), node.incarnation()));
        }
        Ok(())
    }

    fn log(&self, _record: &LogRecord<'_>) {}
    fn status(&self, _status: InstanceStatus) {}
    fn exited(&self, _exit: Exit) {}
}
