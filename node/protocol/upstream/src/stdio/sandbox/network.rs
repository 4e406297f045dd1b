//! Gives a stdio server a network namespace whose only interface is its own loopback.
//!
//! Every IPv4 address is local there. The supervisor opens the namespace's DNS socket and its
//! listeners, and hands them to the node, which relays what the server's host list allows.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::Path;

use rustix::net::{
    AddressFamily, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketFlags,
    SocketType,
};
use rustix::thread::UnshareFlags;
use socket2::{Domain, Protocol, SockFilter, Socket, Type};

use super::{NetworkSpec, mounts};

/// The index of the loopback interface in every network namespace.
const LOOPBACK: u32 = 1;
/// Resolvers skip IPv4 on a machine whose only address is 127.0.0.1, so the interface gets this
/// one too. It is the dummy address of RFC 7600.
const DUMMY_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
const DNS_PORT: u16 = 53;

/// Accepts the packets with which the kernel refuses a connection: TCP segments with the flags RST
/// and ACK and the sequence number 0.
const REFUSALS: [SockFilter; 7] = [
    // X = the length of the IP header.
    SockFilter::new(0xb1, 0, 0, 0),
    // A = the flags.
    SockFilter::new(0x50, 0, 0, 13),
    SockFilter::new(0x15, 0, 3, 0x14),
    // A = the sequence number.
    SockFilter::new(0x40, 0, 0, 4),
    SockFilter::new(0x15, 0, 1, 0),
    // Accept the headers, or drop the packet.
    SockFilter::new(0x06, 0, 0, 64),
    SockFilter::new(0x06, 0, 0, 0),
];

/// Moves this process into a new network namespace. `private` is the covered data directory.
pub(super) fn isolate(spec: &NetworkSpec, private: &Path) -> io::Result<()> {
    // An abstract socket belongs to a network namespace, so connect first.
    let connect = |name| UnixStream::connect_addr(&SocketAddr::from_abstract_name(name)?);
    let node = spec.relay.as_ref().map(connect).transpose()?;
    mounts::unshare(UnshareFlags::NEWNET)?;
    make_all_addresses_local()?;
    mounts::replace_file("/etc/resolv.conf".as_ref(), "nameserver 127.0.0.1\n", private)?;
    mounts::replace_file("/etc/hosts".as_ref(), "127.0.0.1 localhost\n", private)?;

    let refusals = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::TCP))?;
    refusals.attach_filter(&REFUSALS)?;
    let dns = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, DNS_PORT))?;
    let mut sockets = vec![OwnedFd::from(dns), refusals.into()];
    for port in &spec.ports {
        sockets.push(TcpListener::bind((Ipv4Addr::UNSPECIFIED, *port))?.into());
    }
    node.map_or(Ok(()), |node| hand_over(&sockets, &node))
}

fn hand_over(sockets: &[OwnedFd], node: &UnixStream) -> io::Result<()> {
    let sockets = Vec::from_iter(sockets.iter().map(OwnedFd::as_fd));
    let message = SendAncillaryMessage::ScmRights(&sockets);
    let mut space = vec![MaybeUninit::uninit(); message.size()];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !control.push(message) {
        return Err(io::ErrorKind::OutOfMemory.into());
    }
    rustix::net::sendmsg(node, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Does what `ip link set lo up`, `ip address add` and `ip route add local default dev lo` do. The
/// messages are defined in rtnetlink(7).
fn make_all_addresses_local() -> io::Result<()> {
    let ipv4 = libc::AF_INET.to_le_bytes()[0];
    let index = LOOPBACK.to_ne_bytes();
    let attribute = |kind: u16, value: [u8; 4]| {
        [&8_u16.to_ne_bytes()[..], &kind.to_ne_bytes(), &value].concat()
    };
    let up = libc::IFF_UP.to_ne_bytes();
    let link = [[0; 4], index, up, up].concat();
    let local = attribute(libc::IFA_LOCAL, DUMMY_ADDRESS.octets());
    let address = [&[ipv4, 32, 0, libc::RT_SCOPE_UNIVERSE][..], &index, &local].concat();
    let table = libc::RT_TABLE_LOCAL;
    let origin = libc::RTPROT_BOOT;
    let route = [ipv4, 0, 0, 0, table, origin, libc::RT_SCOPE_HOST, libc::RTN_LOCAL, 0, 0, 0, 0];
    let route = [&route[..], &attribute(libc::RTA_OIF, index)].concat();

    let family = AddressFamily::NETLINK;
    let kind = SocketType::RAW;
    let kernel = rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, None)?;
    request(&kernel, libc::RTM_SETLINK, 0, &link)?;
    request(&kernel, libc::RTM_NEWADDR, libc::NLM_F_CREATE, &address)?;
    request(&kernel, libc::RTM_NEWROUTE, libc::NLM_F_CREATE, &route)
}

/// Sends a netlink message, and waits for its acknowledgment.
fn request(kernel: &OwnedFd, kind: u16, flags: i32, body: &[u8]) -> io::Result<()> {
    const HEADER_BYTES: usize = 16;
    let length = u32::try_from(HEADER_BYTES + body.len()).map_err(io::Error::other)?;
    let flags = u16::try_from(flags | libc::NLM_F_REQUEST | libc::NLM_F_ACK);
    let flags = flags.map_err(io::Error::other)?.to_ne_bytes();
    let message = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags, &[0; 8], body];
    rustix::net::send(kernel, &message.concat(), SendFlags::empty())?;
    let mut reply = [0; HEADER_BYTES + 4];
    rustix::net::recv(kernel, &mut reply, RecvFlags::empty())?;
    let [.., a, b, c, d] = reply;
    match i32::from_ne_bytes([a, b, c, d]) {
        0 => Ok(()),
        negated => Err(io::Error::from_raw_os_error(negated.saturating_neg())),
    }
}
