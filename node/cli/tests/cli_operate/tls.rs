//! Real-world certificate files, names in certificates, and private CAs.

use serde_json::json;

use tollbook_kit::{assert_has, code, output_of, retry, stderr, stdout};

use crate::certificates::Ca;
use crate::machine::{Machine, is_allowed, tollbook};

#[test]
fn each_unusable_certificate_gets_its_cause_and_remedy() {
    let (machine, ca) = (Machine::new(), Ca::new("ca"));
    let (good, other) = (ca.issue(&["a.example"], 90), ca.issue(&["a.example"], 90));
    machine.configure(&good.install(&machine, "tls"));
    let (pem, key) = (good.certificate.pem(), good.key.serialize_pem());
    let (other_key, der_key) = (other.key.serialize_pem(), good.key.serialize_der());
    let reversed = ca.pem() + &pem;
    let (pem, key) = (pem.as_bytes(), key.as_bytes());
    let pfx = include_bytes!("data/archive.pfx");
    let pkcs8 = include_bytes!("data/encrypted-pkcs8.key");
    let legacy = include_bytes!("data/encrypted-legacy.key");
    let csr = include_bytes!("data/request.csr");
    let p7b = include_bytes!("data/chain.p7b");
    let cases: [(&[u8], &[u8], &str, &str); 15] = [
        (
            pem,
            other_key.as_bytes(),
            "does not belong to the certificate",
            "give the key",
        ),
        (
            reversed.as_bytes(),
            key,
            "in the wrong order",
            "server's certificate first",
        ),
        (pem, pkcs8, "passphrase", "openssl pkey -in"),
        (pem, legacy, "passphrase", "openssl pkey -in"),
        (
            good.certificate.der(),
            key,
            "DER format",
            "openssl x509 -inform der",
        ),
        (pem, &der_key, "DER format", "openssl pkey -inform der"),
        (pfx, key, "PKCS #12", "openssl pkcs12"),
        (pem, pfx, "PKCS #12", "openssl pkcs12"),
        (p7b, key, "PKCS #7", "openssl pkcs7"),
        (csr, key, "signing request", "your CA issued"),
        (key, pem, "private key and no certificate", "swapped"),
        (pem, pem, "no private key", "the file with the key"),
        (&pem[..200], key, "cut off", "copy the whole file"),
        (b"\r\n", key, "it is empty", "PEM"),
        (
            b"hello",
            key,
            "no line `-----BEGIN CERTIFICATE-----`",
            "PEM",
        ),
    ];
    for (certificate, key, cause, remedy) in cases {
        machine.write("tls.pem", certificate);
        machine.write("tls.key", key);
        let refused = output_of(&mut machine.serve());
        assert_eq!(code(&refused), 2, "{refused:?}");
        for part in ["error[TB-NODE-TLS]", cause, remedy] {
            assert_has(&stderr(&refused), part);
        }
    }
}

#[test]
fn files_from_other_editors_and_combined_files_work() {
    let (machine, ca) = (Machine::new(), Ca::new("ca"));
    let good = ca.issue(&["a.example"], 90);
    machine.configure(&good.install(&machine, "tls"));
    let all = format!(
        "Bag Attributes\n{}{}{}",
        good.key.serialize_pem(),
        good.certificate.pem(),
        ca.pem()
    );
    let utf16 = format!("\u{feff}{all}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let [windows, indented] = ["\r\n", " \n    "].map(|end| all.replace('\n', end).into_bytes());
    for content in [all.into_bytes(), windows, indented, utf16] {
        machine.write("tls.pem", &content);
        machine.write("tls.key", &content);
        let checked = machine.run(&format!(
            "config check --config {}",
            machine.path("site.toml")
        ));
        assert_eq!(
            stdout(&checked),
            "the configuration is valid\n",
            "{checked:?}"
        );
    }
}

#[test]
fn the_names_in_the_certificate_are_allowed_hosts() {
    let (mut machine, ca) = (Machine::new(), Ca::new("ca"));
    let names = ["mcp.example", "*.team.example", "192.0.2.7"];
    machine.configure(&ca.issue(&names, 90).install(&machine, "tls"));
    machine.start();
    assert!(machine.url("data").starts_with("https://mcp.example:"));
    let allows = |name, host| {
        ca.request(&machine, name, host)
            .map(|answer| is_allowed(&answer))
    };
    for host in ["MCP.example:443", "a.team.example", "192.0.2.7:7300"] {
        assert!(allows("mcp.example", host).unwrap(), "{host}");
    }
    for host in [
        "team.example",
        "a.b.team.example",
        "mcp.example.evil",
        "192.0.2.8",
    ] {
        assert!(!allows("mcp.example", host).unwrap(), "{host}");
    }
    // A renewed certificate brings its own names.
    ca.issue(&["new.example"], 90).install(&machine, "tls");
    retry(|| {
        allows("new.example", "new.example")
            .map(drop)
            .map_err(|error| error.to_string())
    });
    assert!(allows("new.example", "new.example").unwrap());
    assert!(!allows("new.example", "mcp.example").unwrap());
    assert_has(
        &stdout(&machine.run("status")),
        "the new certificate does not cover; restart",
    );
}

#[test]
fn a_good_certificate_is_never_replaced_by_one_that_clients_reject() {
    let (mut machine, ca) = (Machine::new(), Ca::new("ca"));
    let with_admin = |section: String| section + "admin = true\n";
    machine.configure(&with_admin(
        ca.issue(&["a.example"], -1).install(&machine, "tls"),
    ));
    // An expired certificate is reported, but the node starts, since its cluster may need it.
    machine.start();
    assert_has(&machine.log(), "tls.pem` expired on 20");
    assert_eq!(code(&machine.run("config check")), 2);
    machine.configure(&with_admin(
        ca.issue(&["a.example"], 90).install(&machine, "new"),
    ));
    assert_eq!(
        machine.json("config reload")["changed"],
        json!(["tls.certificate", "tls.key"])
    );
    for (names, days, cause) in [
        (&["a.example"][..], -1, "expired on"),
        (&["a.example"], 400, "not valid before"),
        (&[], 90, "no subject alternative name"),
    ] {
        ca.issue(names, days).install(&machine, "new");
        assert_has(&stderr(&machine.run("config reload")), cause);
        ca.request(&machine, "a.example", "a.example").unwrap();
    }
    machine.await_log("the old certificate stays in use");
}

#[test]
fn a_server_is_trusted_by_its_own_ca_alone() {
    let (machine, ca, other) = (Machine::new(), Ca::new("ca"), Ca::new("other"));
    let issued = ca.issue(&["127.0.0.1"], 90);
    let url = issued.serve();
    let mut machine = machine;
    machine.start();
    // A private key in the file must not reach the cluster.
    let ca_file = machine.write("ca.pem", issued.key.serialize_pem() + &ca.pem());
    let added = machine.run(&format!(
        "server add own --url {url} --server-ca-file {ca_file}"
    ));
    assert_eq!((code(&added), &*stderr(&added)), (0, ""));
    let own = machine.json("server show own");
    assert_eq!((&own["tools"], &own["ca"]), (&json!(1), &json!(ca.pem())));
    // A server at the same address without that CA shares neither its trust nor its connection.
    let added = machine.run(&format!("server add plain --url {url}"));
    assert_has(&stderr(&added), "issuer of its certificate is not trusted");
    assert_has(&stderr(&added), "--server-ca-file");
    assert_eq!(machine.json("server show plain")["tools"], 0);

    machine.configure(&format!("[upstream]\nca_file = {ca_file:?}\n"));
    machine.start();
    assert_eq!(
        machine.json("server set plain --rename by-node")["tools"],
        1
    );
    assert_eq!(
        machine.json("server set own --on-change note")["ca"],
        ca.pem()
    );
    let (backup, mut restored) = (machine.path("backup"), Machine::new());
    machine.json(&format!("backup create {backup}"));
    restored.json(&format!("backup restore {backup} --grants keep"));
    restored.start();
    assert_eq!(restored.json("server show own")["ca"], ca.pem());
    machine.write("ca.pem", other.pem());
    assert_has(
        &stdout(&machine.run("doctor")),
        "not applied: `upstream.ca_file`; restart",
    );
    let other_file = machine.write("other.pem", other.pem());
    let pinned = machine.run(&format!("server set own --server-ca-file {other_file}"));
    assert_has(&stderr(&pinned), "is not trusted");
    assert_eq!(stderr(&machine.run("server set own --without ca")), "");
    let plain = machine.run(&format!(
        "server add h --url http://127.0.0.1:9 --server-ca-file {ca_file}"
    ));
    assert_has(&stderr(&plain), "needs an `https` URL");
}

#[test]
fn the_identity_provider_has_a_ca_of_its_own() {
    let (mut machine, ca) = (Machine::new(), Ca::new("ca"));
    let (issuer, ca_file) = (
        ca.issue(&["127.0.0.1"], 90).serve(),
        machine.write("ca.pem", ca.pem()),
    );
    let provider =
        json!({"issuer": issuer, "client_id": "c", "owner": "email", "networks": ["127.0.0.0/8"]});
    let rules = json!({"version": "1", "provider": provider, "grants": []});
    let apply = format!(
        "sign-in apply {}",
        machine.write("rules.json", rules.to_string())
    );
    let sso = "[people]\nlisten = \"127.0.0.1:0\"\n";
    machine.configure(&format!("{sso}[upstream]\nca_file = {ca_file:?}\n"));
    machine.start();
    assert_has(&stderr(&machine.run(&apply)), "`[sso] ca_file`");
    machine.configure(&format!("{sso}ca_file = {ca_file:?}\n"));
    machine.start();
    let applied = machine.run(&apply);
    assert_eq!(code(&applied), 0, "{applied:?}");
}

#[test]
fn commands_take_a_private_ca() {
    let (mut machine, ca) = (Machine::new(), Ca::new("ca"));
    machine.configure(&(ca.issue(&["127.0.0.1"], 90).install(&machine, "tls") + "admin = true\n"));
    machine.start();
    let (token, ca_file) = (
        machine.path("data/admin.token"),
        machine.write("ca.pem", ca.pem()),
    );
    let status = |addr: &str| {
        let mut command = tollbook();
        command.args(["status", "--addr", addr, "--token-file", &token]);
        command
    };
    let addr = machine.url("admin");
    assert_has(
        &stderr(&output_of(&mut status(&addr))),
        "not trusted; pass its CA with `--ca-file`",
    );
    assert_eq!(
        code(&output_of(status(&addr).args(["--ca-file", &ca_file]))),
        0
    );
    assert_eq!(
        code(&output_of(status(&addr).env("TOLLBOOK_CA_FILE", &ca_file))),
        0
    );
    let other_name =
        output_of(status(&addr.replace("127.0.0.1", "localhost")).args(["--ca-file", &ca_file]));
    assert_has(&stderr(&other_name), "not valid for `localhost`");
}
