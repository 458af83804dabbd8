//! Lets one user's daemons share a plugin's sealed copy, which the kernel can't page out without swap.
//!
//! The first to need a copy listens on an abstract socket that is named after the content, and hands its descriptor to
//! the others. Such a socket belongs to the network namespace, and leaves no file behind.

use std::{
    fs::File,
    io::{self, ErrorKind, IoSlice, IoSliceMut},
    mem::MaybeUninit,
    net::Shutdown,
    os::{
        fd::{AsFd as _, OwnedFd},
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixListener},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use rustix::{
    cmsg_space,
    net::{
        RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
        SendFlags, recvmsg, sendmsg, sockopt::socket_peercred,
    },
    process::geteuid,
};
use socket2::{Domain, SockAddr, SockRef, Socket, Type};

use super::sealed_copy::{is_sealed, reopen};
use crate::comparison::has_same_content;

/// How long to wait for another daemon's copy. That daemon may be frozen.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(100);

/// Hands out a copy until it's dropped.
#[derive(Debug)]
pub(crate) struct Offer {
    listener: UnixListener,
    thread: Option<JoinHandle<()>>,
}

/// Replaces a sealed copy with another daemon's copy of the same content, or else offers it to the daemons that follow.
/// `name` identifies the content.
pub(crate) fn share(copy: &mut File, name: &str) -> io::Result<Option<Offer>> {
    let name = format!("cluster-host/{}/{name}", geteuid().as_raw());
    match UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name)?) {
        Ok(listener) => Offer::start(listener, copy.try_clone()?).map(Some),
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            let received = receive(&name)?;
            if !is_sealed(&received) || !has_same_content(copy, &received)? {
                return Err(ErrorKind::InvalidData.into());
            }
            // Otherwise, we'd share the file position too.
            *copy = reopen(&received)?;
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

impl Offer {
    fn start(listener: UnixListener, copy: File) -> io::Result<Self> {
        let accepting = listener.try_clone()?;
        let thread = thread::Builder::new().name("plugin-copy".to_owned()).spawn(move || {
            while let Ok((client, _)) = accepting.accept() {
                // A client that gets nothing keeps its own copy.
                let _unsent = send(&OwnedFd::from(client).into(), &copy);
            }
        })?;
        Ok(Self { listener, thread: Some(thread) })
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        // This makes `accept` fail. The name is free again once the thread has closed its descriptor too.
        if SockRef::from(&self.listener).shutdown(Shutdown::Both).is_ok() {
            drop(self.thread.take().map(JoinHandle::join));
        }
    }
}

fn send(client: &Socket, copy: &File) -> io::Result<()> {
    check_user(client)?;

    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    let descriptors = [copy.as_fd()];
    ancillary.push(SendAncillaryMessage::ScmRights(&descriptors));
    sendmsg(client, &[IoSlice::new(&[0])], &mut ancillary, SendFlags::DONTWAIT | SendFlags::NOSIGNAL)?;
    Ok(())
}

fn receive(name: &str) -> io::Result<File> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // The first one also limits `connect`, which blocks while a frozen daemon's queue is full.
    socket.set_write_timeout(Some(ANSWER_TIME_MAX))?;
    socket.set_read_timeout(Some(ANSWER_TIME_MAX))?;
    socket.connect(&SockAddr::unix(format!("\0{name}"))?)?;
    check_user(&socket)?;

    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    recvmsg(&socket, &mut [IoSliceMut::new(&mut [0])], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
    let Some(RecvAncillaryMessage::ScmRights(mut descriptors)) = ancillary.drain().next() else {
        return Err(ErrorKind::UnexpectedEof.into());
    };
    descriptors.next().map(File::from).ok_or_else(|| ErrorKind::UnexpectedEof.into())
}

/// Anyone can use an abstract socket, but another user may not be allowed to read the plugin.
fn check_user(peer: &Socket) -> io::Result<()> {
    if socket_peercred(peer)?.uid == geteuid() { Ok(()) } else { Err(ErrorKind::PermissionDenied.into()) }
}

#[cfg(test)]
mod tests {
    use std::{io::Write as _, os::unix::fs::MetadataExt as _};

    use super::*;
    use crate::platform::sealed_copy;

    fn file(last_byte: u8) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&[vec![7; 40_000], vec![last_byte]].concat()).unwrap();
        file
    }

    fn sealed(last_byte: u8) -> File {
        sealed_copy(&file(last_byte), u64::MAX).unwrap()
    }

    fn inode(file: &File) -> u64 {
        file.metadata().unwrap().ino()
    }

    /// A busy machine can keep the offer's thread waiting for longer than a daemon would.
    fn share_patiently(copy: &mut File, name: &str) -> io::Result<Option<Offer>> {
        loop {
            match share(copy, name) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
    }

    #[test]
    fn later_daemons_get_the_first_ones_copy_until_it_drops_that() {
        let name = fastrand::u128(..).to_string();
        let [mut first, mut second, mut third] = [0; 3].map(sealed);
        let offer = share(&mut first, &name).unwrap().unwrap();
        assert!(share_patiently(&mut second, &name).unwrap().is_none());
        assert_eq!(inode(&second), inode(&first));

        drop(offer);
        assert!(share(&mut third, &name).unwrap().is_some());
    }

    #[test]
    fn other_content_and_a_file_that_can_still_change_are_refused() {
        for mut offered in [sealed(1), file(0)] {
            let name = fastrand::u128(..).to_string();
            let _offer = share(&mut offered, &name).unwrap().unwrap();
            let mut own = sealed(0);
            let before = inode(&own);
            assert_eq!(share_patiently(&mut own, &name).unwrap_err().kind(), ErrorKind::InvalidData);
            assert_eq!(inode(&own), before);
        }
    }

    #[test]
    fn a_frozen_daemon_does_not_hold_up_the_next() {
        let name = fastrand::u128(..).to_string();
        let address = SocketAddr::from_abstract_name(format!("cluster-host/{}/{name}", geteuid().as_raw()));
        let _never_accepts = UnixListener::bind_addr(&address.unwrap()).unwrap();
        assert_eq!(share(&mut sealed(0), &name).unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}
