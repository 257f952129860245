//! Passes file descriptors to another process over a Unix stream socket, each with one byte of data: unix(7),
//! `SCM_RIGHTS`.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

const LEN: u32 = size_of::<RawFd>() as u32;

/// Calls `call` with a message of one byte that has room for one descriptor. Its pointers are valid during the call.
fn with_message<T>(call: impl FnOnce(&mut libc::msghdr) -> T) -> T {
    // Words, for the alignment of `cmsghdr`.
    let (mut byte, mut control) = (0_u8, [0_u64; 4]);
    let mut data = libc::iovec { iov_base: (&raw mut byte).cast(), iov_len: 1 };
    // SAFETY: an all-zero `msghdr` is valid, and `CMSG_SPACE` only calculates.
    let (mut message, space) = unsafe { (std::mem::zeroed::<libc::msghdr>(), libc::CMSG_SPACE(LEN)) };
    assert!(space as usize <= size_of_val(&control));
    (message.msg_iov, message.msg_iovlen) = (&raw mut data, 1);
    (message.msg_control, message.msg_controllen) = (control.as_mut_ptr().cast(), space as _);
    call(&mut message)
}

pub fn send(socket: BorrowedFd<'_>, descriptor: BorrowedFd<'_>) -> io::Result<()> {
    // SAFETY: the control buffer is aligned, and has room for the header and the descriptor that are written to it.
    with_message(|message| unsafe {
        let header = libc::CMSG_FIRSTHDR(message);
        ((*header).cmsg_level, (*header).cmsg_type) = (libc::SOL_SOCKET, libc::SCM_RIGHTS);
        (*header).cmsg_len = libc::CMSG_LEN(LEN) as _;
        libc::CMSG_DATA(header).cast::<RawFd>().write_unaligned(descriptor.as_raw_fd());
        if libc::sendmsg(socket.as_raw_fd(), message, 0) < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    })
}

pub fn receive(socket: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    // SAFETY: the kernel writes only within the message's buffers. A descriptor in it is new, so nothing else owns it.
    with_message(|message| unsafe {
        match libc::recvmsg(socket.as_raw_fd(), message, 0) {
            ..0 => return Err(io::Error::last_os_error()),
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            1.. => {}
        }
        let header = libc::CMSG_FIRSTHDR(message);
        if header.is_null() || (*header).cmsg_type != libc::SCM_RIGHTS || message.msg_flags & libc::MSG_CTRUNC != 0 {
            return Err(io::Error::other("the socket was dropped, probably for lack of file descriptors"));
        }
        Ok(OwnedFd::from_raw_fd(libc::CMSG_DATA(header).cast::<RawFd>().read_unaligned()))
    })
}
