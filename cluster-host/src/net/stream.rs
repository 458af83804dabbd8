//! Lets Unix, TCP and TLS connections be used interchangeably.

use tokio::io::{AsyncRead, AsyncWrite};

/// A connection of any kind.
pub(crate) type BoxedStream = Box<dyn Stream>;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
