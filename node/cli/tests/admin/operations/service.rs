//! Behaviour that service managers and packages rely on.

use std::collections::BTreeMap;
use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tollbook_control::version::VERSION;
use tollbook_kit::{assert_has, code, output_of, stderr, stdout};

use super::fixture::{PackagedNode, SECRET, free_ports, tollbook};

#[test]
fn systemd_is_told_of_the_start_of_progress_and_of_the_stop() {
    let mut node = PackagedNode::new();
    let path = node.path("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let receive = |wanted: &str| loop {
        let mut message = [0; 512];
        let length = socket.recv(&mut message).unwrap();
        if message[..length].starts_with(wanted.as_bytes()) {
            break;
        }
    };
    node.spawn(|serve| {
        // `WATCHDOG_PID` must be the node's PID, so a shell sets it to its own and then execs.
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", "WATCHDOG_PID=$$ exec \"$@\"", "sh"]);
        shell.arg(serve.get_program()).args(serve.get_args());
        shell.env("NOTIFY_SOCKET", &path).env("WATCHDOG_USEC", "400000");
        *serve = shell;
    });
    receive("READY=1");
    assert_eq!(code(&node.run("status")), 0);
    (0..3).for_each(|_| receive("WATCHDOG=1"));
    rustix::process::kill_process(node.pid(), rustix::process::Signal::TERM).unwrap();
    receive("STOPPING=1");
}

fn snapshot(folder: &Path, files: &mut BTreeMap<PathBuf, (u64, SystemTime)>) {
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let about = entry.metadata().unwrap();
        files.insert(entry.path(), (about.len(), about.modified().unwrap()));
        if about.is_dir() {
            snapshot(&entry.path(), files);
        }
    }
}

#[test]
fn a_newer_data_directory_is_refused_and_left_unchanged() {
    let mut node = PackagedNode::serving("");
    node.stop();
    let format = fs::read_to_string(node.path("data/db/FORMAT")).unwrap();
    assert_eq!(format.trim(), tollbook_storage::FORMAT.to_string());
    node.write("data/db/FORMAT", format!("{}\n", tollbook_storage::FORMAT + 1));
    let (mut before, mut after) = (BTreeMap::new(), BTreeMap::new());
    snapshot(&node.dir(), &mut before);
    let refused = output_of(&mut node.serve());
    assert_eq!(code(&refused), 1);
    assert_has(&stderr(&refused), "error[TB-NODE-OLD]");
    snapshot(&node.dir(), &mut after);
    assert_eq!(before, after);
}

#[test]
fn init_takes_a_new_volume_and_never_a_directory_with_other_content() {
    let mut node = PackagedNode::new();
    fs::create_dir_all(node.dir().join("lost+found")).unwrap();
    node.start();
    node.stop();
    // Without `tollbook.toml`, this is a damaged data directory, not a new one.
    fs::remove_file(node.dir().join("tollbook.toml")).unwrap();
    // That holds even if only the keys are left, as in the middle of a manual restore.
    for folder in ["db", "log"] {
        fs::remove_dir_all(node.dir().join(folder)).unwrap();
    }
    let key = fs::read(node.path("data/keys/log.key")).unwrap();
    assert_has(&stderr(&output_of(&mut node.serve())), "error[TB-DIR-NOT-EMPTY]");
    assert_eq!(fs::read(node.path("data/keys/log.key")).unwrap(), key);
}

#[test]
fn the_metrics_and_the_audit_log_name_version_and_commit() {
    let node = PackagedNode::serving("");
    let commit = tollbook_kit::commit();
    let software = format!("tollbook {VERSION} ({commit})");
    assert_has(&stdout(&node.run("audit search --kind node --output jsonl")), &software);
    let token = fs::read_to_string(node.path("data/admin.token")).unwrap();
    let mut curl = std::process::Command::new("curl");
    curl.args(["-sS", "--oauth2-bearer", token.trim(), &(node.url("admin") + "/metrics")]);
    let expected = format!("tollbook_build_info{{version=\"{VERSION}\",commit=\"{commit}\"}} 1");
    assert_has(&stdout(&output_of(&mut curl)), &expected);
}

#[test]
fn an_empty_tollbook_dir_disables_the_packaged_default_directory() {
    let refused = output_of(tollbook().args(["grant", "list"]));
    assert_eq!(code(&refused), 2);
    assert_has(&stderr(&refused), "error[TB-CLIENT-NO-NODE]");
}

#[test]
fn man_pages_and_completions_cover_the_commands() {
    let node = PackagedNode::new();
    assert_eq!(code(&output_of(tollbook().args(["man", &node.path("man")]))), 0);
    let page = fs::read_to_string(node.path("man/tollbook-config-reload.1")).unwrap();
    assert_has(&page, "all or nothing");
    let script = node.write("script", stdout(&output_of(tollbook().args(["completion", "bash"]))));
    let complete = "source \"$0\"; COMP_WORDS=(tollbook doc); COMP_CWORD=1; \
                    _tollbook tollbook doc tollbook; echo \"${COMPREPLY[@]}\"";
    let completed = output_of(std::process::Command::new("bash").args(["-c", complete, &script]));
    assert_eq!(stdout(&completed), "doctor\n");
}

#[test]
fn an_address_in_use_is_a_temporary_failure() {
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    let (single, member) = (PackagedNode::new(), PackagedNode::member(0, &free_ports(2), SECRET));
    for (node, listener, address, error) in [
        (&single, "DATA", tcp.local_addr(), "TB-NODE-BIND"),
        (&single, "ADMIN", tcp.local_addr(), "TB-NODE-BIND"),
        (&single, "PEER", udp.local_addr(), "TB-NODE-PEERS"),
        (&member, "PEER", udp.local_addr(), "TB-NODE-BOOTSTRAP"),
    ] {
        let variable = format!("TOLLBOOK_LISTEN_{listener}");
        let failed = output_of(node.serve().env(variable, address.unwrap().to_string()));
        assert_has(&stderr(&failed), error);
        assert_eq!(code(&failed), 75, "{failed:?}");
    }
}
