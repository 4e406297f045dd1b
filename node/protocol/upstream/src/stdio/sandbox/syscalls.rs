//! Removes the capabilities and system calls that no stdio server needs, and that could lead around
//! its network or read limit. On older kernels, it also closes a gap of Landlock for every server.

use std::collections::BTreeMap;
use std::io;

use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};
use seccompiler::SeccompCmpOp::{Eq, MaskedEq, Ne};
use seccompiler::{
    BackendError, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, apply_filter, sock_filter,
};

/// These calls fail with `EPERM`.
const DENIED: &[libc::c_long] = &[
    // Other processes.
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_process_madvise,
    libc::SYS_pidfd_getfd,
    libc::SYS_kcmp,
    // Channels to other processes of the same user, which have no path.
    libc::SYS_shmget,
    libc::SYS_shmat,
    libc::SYS_shmctl,
    libc::SYS_msgget,
    libc::SYS_msgsnd,
    libc::SYS_msgrcv,
    libc::SYS_msgctl,
    libc::SYS_semget,
    libc::SYS_semop,
    libc::SYS_semtimedop,
    libc::SYS_semctl,
    libc::SYS_mq_open,
    libc::SYS_mq_unlink,
    libc::SYS_add_key,
    libc::SYS_keyctl,
    libc::SYS_request_key,
    // Namespaces and mounts.
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_chroot,
    libc::SYS_pivot_root,
    libc::SYS_mount,
    libc::SYS_umount2,
    libc::SYS_open_tree,
    libc::SYS_move_mount,
    libc::SYS_mount_setattr,
    libc::SYS_fsopen,
    libc::SYS_fsconfig,
    libc::SYS_fsmount,
    libc::SYS_fspick,
    libc::SYS_open_by_handle_at,
    // Kernel interfaces that need no capability on some systems.
    libc::SYS_bpf,
    libc::SYS_fanotify_init,
    libc::SYS_perf_event_open,
    libc::SYS_syslog,
    libc::SYS_userfaultfd,
];

/// These calls fail with `ENOSYS`, on which libraries fall back to older ones. A filter cannot see
/// what they are asked to do.
const MISSING: [libc::c_long; 2] = [libc::SYS_clone3, libc::SYS_io_uring_setup];
/// Calls from this number on are newer than these lists, and fail with `ENOSYS` too. That includes
/// all calls of the x32 ABI, which has its own numbers for the denied ones.
const FIRST_UNKNOWN: u32 = 463;

const NAMESPACES: [libc::c_int; 7] = [
    libc::CLONE_NEWCGROUP,
    libc::CLONE_NEWIPC,
    libc::CLONE_NEWNET,
    libc::CLONE_NEWNS,
    libc::CLONE_NEWPID,
    libc::CLONE_NEWUSER,
    libc::CLONE_NEWUTS,
];
/// The requests that type into a terminal: `TIOCSTI` and `TIOCLINUX`.
const TERMINAL_INPUT: [libc::c_int; 2] = [0x5412, 0x541c];
/// The bits of a socket's type that are not flags.
const SOCKET_TYPE: u64 = 0xf;

/// Landlock has already set `no_new_privs`, so that not even root regains a capability through
/// `exec`.
pub(super) fn drop_capabilities() -> io::Result<()> {
    let none = CapabilitySets {
        effective: CapabilitySet::empty(),
        permitted: CapabilitySet::empty(),
        inheritable: CapabilitySet::empty(),
    };
    Ok(set_capabilities(None, none)?)
}

/// Filters the system calls of this process and its descendants.
pub(super) fn restrict() -> io::Result<()> {
    apply(&[denied().map_err(io::Error::other)?, missing(MISSING)])
}

/// Denies every way to truncate a file without opening it for writing, which Landlock does check.
/// Before Linux 6.2, a server could otherwise empty any file of the node's user.
pub(super) fn deny_truncation() -> io::Result<()> {
    // The flags of `openat2` are behind a pointer, where a filter cannot read them.
    let unseen = [libc::SYS_openat2, libc::SYS_io_uring_setup];
    apply(&[truncations().map_err(io::Error::other)?, missing(unseen)])
}

fn apply(filters: &[Vec<sock_filter>]) -> io::Result<()> {
    filters.iter().try_for_each(|filter| apply_filter(filter).map_err(io::Error::other))
}

fn truncations() -> Result<Vec<sock_filter>, BackendError> {
    let number = |value: libc::c_int| u64::from(value.unsigned_abs());
    let without_writing = |flags_index| {
        // The access mode 3 asks for neither reading nor writing.
        let rules = [libc::O_RDONLY, libc::O_ACCMODE].map(|mode| {
            let mask = MaskedEq(number(libc::O_ACCMODE | libc::O_TRUNC));
            let flags = number(mode | libc::O_TRUNC);
            SeccompRule::new(vec![SeccompCondition::new(
                flags_index,
                SeccompCmpArgLen::Dword,
                mask,
                flags,
            )?])
        });
        rules.into_iter().collect::<Result<Vec<_>, _>>()
    };
    let rules = BTreeMap::from([
        (libc::SYS_truncate, Vec::new()),
        #[cfg(target_arch = "x86_64")]
        (libc::SYS_open, without_writing(1)?),
        (libc::SYS_openat, without_writing(2)?),
        (libc::SYS_open_by_handle_at, without_writing(2)?),
    ]);
    refusing(rules)
}

fn denied() -> Result<Vec<sock_filter>, BackendError> {
    let number = |value: libc::c_int| u64::from(value.unsigned_abs());
    let argument = |index, operator: SeccompCmpOp, value| {
        SeccompCondition::new(index, SeccompCmpArgLen::Dword, operator, number(value))
    };
    let when = |index, operator, value| SeccompRule::new(vec![argument(index, operator, value)?]);
    let mut rules = BTreeMap::from_iter(DENIED.iter().map(|call| (*call, Vec::new())));

    // A Unix socket reaches any path, and a vsock the hypervisor, whatever the namespace.
    let families = [libc::AF_INET, libc::AF_INET6, libc::AF_NETLINK];
    let other_family = families.map(|family| argument(0, Ne, family));
    let other_family = SeccompRule::new(other_family.into_iter().collect::<Result<_, _>>()?)?;
    rules.insert(libc::SYS_socket, vec![other_family]);
    // One of a pair of datagram sockets can still send to any path.
    let datagrams = [libc::SOCK_DGRAM, libc::SOCK_RAW];
    let pairs = datagrams.map(|kind| when(1, MaskedEq(SOCKET_TYPE), kind));
    let pairs = pairs.into_iter().chain([when(0, Ne, libc::AF_UNIX)]);
    rules.insert(libc::SYS_socketpair, pairs.collect::<Result<_, _>>()?);
    let namespaces = NAMESPACES.map(|flag| when(0, MaskedEq(number(flag)), flag));
    rules.insert(libc::SYS_clone, namespaces.into_iter().collect::<Result<_, _>>()?);
    let typing = TERMINAL_INPUT.map(|request| when(1, Eq, request));
    rules.insert(libc::SYS_ioctl, typing.into_iter().collect::<Result<_, _>>()?);
    refusing(rules)
}

/// The filter also kills a process that uses the calls of another architecture.
fn refusing(
    rules: BTreeMap<libc::c_long, Vec<SeccompRule>>,
) -> Result<Vec<sock_filter>, BackendError> {
    let refuse = SeccompAction::Errno(libc::EPERM.unsigned_abs());
    let architecture = std::env::consts::ARCH.try_into()?;
    SeccompFilter::new(rules, SeccompAction::Allow, refuse, architecture)?.try_into()
}

/// Written by hand, because the compiler has no rule for a range of calls.
fn missing(calls: [libc::c_long; 2]) -> Vec<sock_filter> {
    let step = |code, jt, k| sock_filter { code, jt, jf: 0, k };
    let [first, second] = calls.map(|call| u32::try_from(call).unwrap_or(FIRST_UNKNOWN));
    vec![
        // Load the call's number, and jump to the last step if it is at least or equal to `k`.
        step(0x20, 0, 0),
        step(0x35, 3, FIRST_UNKNOWN),
        step(0x15, 2, first),
        step(0x15, 1, second),
        step(0x06, 0, libc::SECCOMP_RET_ALLOW),
        step(0x06, 0, libc::SECCOMP_RET_ERRNO | libc::ENOSYS.unsigned_abs()),
    ]
}
