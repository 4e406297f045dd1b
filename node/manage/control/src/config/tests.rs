use std::time::Duration;

use super::*;

const LEAST: &str = "[node]\nid = 1\n[cluster]\norigin = \"local/tollbook/x\"\n";

fn read(text: &str) -> Result<Config, ConfigError> {
    Config::read("tollbook.toml", text, |_| None)
}

fn read_with(text: &str, variables: &[(&str, &str)]) -> Result<Config, ConfigError> {
    Config::read("tollbook.toml", text, |name| {
        variables.iter().find(|(known, _)| *known == name).map(|(_, value)| value.into())
    })
}

#[test]
fn omitted_settings_keep_their_defaults() {
    let config = read(LEAST).unwrap();
    assert_eq!(config.listen.data.to_string(), "127.0.0.1:7300");
    assert_eq!(config.listen.admin.to_string(), "127.0.0.1:7301");
    assert_eq!(config.limits, Limits::default());
    assert_eq!(config.deadlines, Deadlines::default());
}

#[test]
fn every_key_is_read_back_as_it_was_written() {
    let mut config = read(LEAST).unwrap();
    config.listen.data = Address::parse("[::1]:0").unwrap();
    config.listen.advertise_peer = Address::parse("node-1.example:7302");
    config.http.allowed_hosts = vec!["gate.example".to_owned(), "::1".to_owned()];
    config.http.allowed_origins = vec!["https://app.example".to_owned()];
    config.http.public_url = Some("https://gate.example".to_owned());
    config.log = LogConfig { level: "info,x=\"debug\\".to_owned(), format: LogFormat::Json };
    config.limits.body_bytes = 1 << 20;
    config.limits.headers = 7;
    config.limits.refusals_burst = 9;
    config.limits.disk_reserve = Some(1 << 30);
    config.deadlines.admit = Duration::from_millis(1500);
    assert_eq!(read(&config.write()).unwrap(), config, "{}", config.write());
}

#[test]
fn a_new_config_file_has_only_the_required_sections() {
    let text = read(LEAST).unwrap().write();
    assert!(text.contains("[listen]\ndata = \"127.0.0.1:7300\""), "{text}");
    assert!(!text.contains("[limits]\n"), "{text}");
}

#[test]
fn the_environment_overrides_the_file() {
    let text = format!("{LEAST}[limits]\nbody_bytes = \"1MiB\"\n");
    let variables = [
        ("TOLLBOOK_LIMITS_BODY_BYTES", "2MiB"),
        ("TOLLBOOK_LIMITS_HEADERS", "7"),
        ("TOLLBOOK_DEADLINES_ADMIT", "1s"),
        ("TOLLBOOK_HTTP_ALLOWED_HOSTS", "a.example, b.example"),
    ];
    let config = read_with(&text, &variables).unwrap();
    assert_eq!(config.limits.body_bytes, 2 << 20);
    assert_eq!(config.limits.headers, 7);
    assert_eq!(config.deadlines.admit, Duration::from_secs(1));
    assert_eq!(config.http.allowed_hosts, ["a.example", "b.example"]);
    let error = read_with(LEAST, &[("TOLLBOOK_DEADLINES_ADMIT", "soon")]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "environment variable TOLLBOOK_DEADLINES_ADMIT: `deadlines.admit` cannot be `soon`; \
         give a time from 1ms to 7d, such as `30s`"
    );
}

/// Each case: the text appended to a valid file, the error code, and a part of the message.
const BAD: &[(&str, &str, &str)] = &[
    ("[lisen]\n", "TB-CONFIG-UNKNOWN", "toml:5: unknown section `lisen`; did you mean `listen`?"),
    ("top = 1\n", "TB-CONFIG-UNKNOWN", "toml:5: unknown key `top`; known here: origin"),
    (
        "[x]\n",
        "TB-CONFIG-UNKNOWN",
        "known here: listen, node, cluster, http, tls, upstream, log, limits",
    ),
    ("[listen]\ndta = \"x\"\n", "TB-CONFIG-UNKNOWN", "toml:6: unknown key `dta`; did you mean"),
    ("[listen]\ndata = \"x\"\n", "TB-CONFIG-VALUE", "`listen.data` cannot be `x`; give HOST:PORT"),
    ("[listen]\ndata = 7300\n", "TB-CONFIG-VALUE", "cannot be `7300`; give HOST:PORT"),
    ("[listen]\ndata = \"::1:7300\"\n", "TB-CONFIG-VALUE", "give HOST:PORT"),
    ("[listen]\ndata = \"h:65536\"\n", "TB-CONFIG-VALUE", "give HOST:PORT"),
    ("[listen]\ndata = \"h:+1\"\n", "TB-CONFIG-VALUE", "give HOST:PORT"),
    ("[listen]\ndata = \":1\"\n", "TB-CONFIG-VALUE", "give HOST:PORT"),
    ("[limits]\nbody_bytes = \"4 megs\"\n", "TB-CONFIG-VALUE", "such as `4MiB`"),
    ("[limits]\nbody_bytes = 0\n", "TB-CONFIG-VALUE", "such as `4MiB`"),
    ("[limits]\nbody_bytes = -1\n", "TB-CONFIG-VALUE", "such as `4MiB`"),
    ("[limits]\nbody_bytes = 1.5\n", "TB-CONFIG-VALUE", "cannot be `1.5`"),
    ("[limits]\nheaders = \"7\"\n", "TB-CONFIG-VALUE", "a whole number"),
    ("[limits]\nheaders = 0x10\n", "TB-CONFIG-VALUE", "a whole number"),
    ("[limits]\nheaders = true\n", "TB-CONFIG-VALUE", "cannot be `true`"),
    ("[limits]\nheaders = 99999999999999999999\n", "TB-CONFIG-VALUE", "a whole number"),
    ("[deadlines]\nadmit = \"3\"\n", "TB-CONFIG-VALUE", "such as `30s`"),
    ("[deadlines]\nadmit = \"0s\"\n", "TB-CONFIG-VALUE", "such as `30s`"),
    ("[deadlines]\nadmit = \"8d\"\n", "TB-CONFIG-VALUE", "such as `30s`"),
    ("[http]\nallowed_hosts = \"a\"\n", "TB-CONFIG-VALUE", "names without"),
    ("[http]\nallowed_hosts = [1]\n", "TB-CONFIG-VALUE", "cannot be `a list`"),
    ("[http]\nallowed_origins = [\"*\"]\n", "TB-CONFIG-VALUE", "origins like"),
    ("[http]\npublic_url = \"gate.example\"\n", "TB-CONFIG-VALUE", "a URL"),
    ("[log]\nformat = \"xml\"\n", "TB-CONFIG-VALUE", "`text` or `json`"),
    ("[log]\nlevel = \"\"\n", "TB-CONFIG-VALUE", "such as `info`"),
    ("[listen]\ndata = \"a:1\"\nadmin = \"a:1\"\n", "TB-CONFIG-ADDRESS", "its own port"),
    ("[tls]\nadmin = true\n", "TB-CONFIG-MISSING", "toml:6: `tls.certificate` is missing"),
    ("[seal]\nkey = \"hunter2\"\n", "TB-CONFIG-VALUE", "`seal.key` cannot be `…`"),
    ("[bootstrap]\nnodes = [\"a:1\"]\n", "TB-CONFIG-VALUE", "NAME=HOST:PORT"),
    (
        "[bootstrap]\nnodes = [\"a=h:1\", \"b=h:2\"]\n",
        "TB-CONFIG-MISSING",
        "toml:6: `bootstrap.secret_file`",
    ),
    (
        "[bootstrap]\nsecret_file = \"/s\"\nnodes = [\"a=h:1\", \"a=h:2\"]\n",
        "TB-CONFIG-VALUE",
        "toml:7: `bootstrap.nodes` cannot be `a=h:2`",
    ),
    ("[listen\n", "TB-CONFIG-SYNTAX", "toml:5: not valid TOML"),
    ("[node]\n", "TB-CONFIG-SYNTAX", "not valid TOML"),
    ("[log]\nlevel = \"info\"\nlevel = \"warn\"\n", "TB-CONFIG-SYNTAX", "not valid TOML"),
    ("listen = 1\n", "TB-CONFIG-UNKNOWN", "unknown key `listen`"),
];

#[test]
fn each_bad_file_is_refused_with_line_and_advice() {
    for (added, code, part) in BAD {
        let error = read(&format!("{LEAST}{added}")).unwrap_err();
        assert_eq!(error.code(), *code, "{added}");
        assert!(error.to_string().contains(part), "{added}: {error}");
    }
    let error = read("listen = 1\n").unwrap_err();
    assert_eq!(error.code(), "TB-CONFIG-UNKNOWN");
}

#[test]
fn a_file_without_its_identity_is_refused() {
    assert_eq!(read("").unwrap_err().code(), "TB-CONFIG-MISSING");
    assert_eq!(read("[node]\nid = 1\n").unwrap_err().code(), "TB-CONFIG-MISSING");
    let missing = ConfigLayers::default().file("/nowhere/tollbook.toml".as_ref());
    let missing = missing.unwrap_err();
    assert_eq!(missing.code(), "TB-CONFIG-READ");
}

#[test]
fn no_two_keys_share_a_name_or_a_variable() {
    let mut names: Vec<String> =
        KEYS.iter().flat_map(Setting::spellings).map(former_names::Spelling::variable).collect();
    let count = names.len();
    names.sort();
    names.dedup();
    assert_eq!(names.len(), count);
}

const CURRENT: &str = "[stdio]\nmode = \"confined\"\n[sso]\nlisten = \"127.0.0.1:7303\"\n\
    [timeouts]\ncall = \"7s\"\n[replay]\nretention = \"7d\"\nbytes = \"1MiB\"\n";
const FORMER: &str = "[programs]\nmode = \"confined\"\n[people]\nlisten = \"127.0.0.1:7303\"\n\
    [deadlines]\ncall = \"7s\"\n[rehearsal]\nkeep = \"7d\"\nbytes = \"1MiB\"\n";

#[test]
fn former_names_in_a_file_mean_the_same_and_are_not_written() {
    let config = read(&format!("{LEAST}{FORMER}")).unwrap();
    assert_eq!(config, read(&format!("{LEAST}{CURRENT}")).unwrap());
    assert_eq!(config.replay.keep, Some(Duration::from_hours(7 * 24)));
    let text = config.write();
    for section in ["[programs]", "[people]", "[deadlines]", "[rehearsal]"] {
        assert!(!text.contains(section), "{text}");
    }
    assert_eq!(read(&text).unwrap(), config);
}

#[test]
fn variables_have_both_names() {
    let wanted = read(&format!("{LEAST}{CURRENT}")).unwrap();
    let variables = [
        ("TOLLBOOK_STDIO_MODE", "TOLLBOOK_PROGRAMS_MODE", "confined"),
        ("TOLLBOOK_SSO_LISTEN", "TOLLBOOK_PEOPLE_LISTEN", "127.0.0.1:7303"),
        ("TOLLBOOK_TIMEOUTS_CALL", "TOLLBOOK_DEADLINES_CALL", "7s"),
        ("TOLLBOOK_REPLAY_RETENTION", "TOLLBOOK_REHEARSAL_KEEP", "7d"),
        ("TOLLBOOK_REPLAY_BYTES", "TOLLBOOK_REHEARSAL_BYTES", "1MiB"),
    ];
    let current = variables.map(|(name, _, value)| (name, value));
    let former = variables.map(|(_, name, value)| (name, value));
    for set in [&current[..], &former, &[current, former].concat()] {
        assert_eq!(read_with(LEAST, set).unwrap(), wanted);
    }
}

#[test]
fn a_later_layer_wins_under_either_name() {
    for (first, second) in [("timeouts", "deadlines"), ("deadlines", "timeouts")] {
        let layers = ConfigLayers::default()
            .text("own", &format!("[{first}]\ncall = \"1s\"\n"))
            .and_then(|layers| layers.text("over", &format!("[{second}]\ncall = \"2s\"\n")))
            .unwrap();
        assert_eq!(layers.config.deadlines.call, Duration::from_secs(2));
        assert_eq!(layers.source("timeouts.call").unwrap().to_string(), "over:2");
        let variable = format!("TOLLBOOK_{first}_CALL").to_uppercase();
        let layers = layers.environment(|name| (name == variable).then(|| "3s".into()));
        assert_eq!(layers.unwrap().config.deadlines.call, Duration::from_secs(3));
    }
}

#[test]
fn both_names_in_one_layer_must_agree() {
    let both =
        |former: &str| read(&format!("{LEAST}[timeouts]\ncall = \"1m\"\n[deadlines]\n{former}\n"));
    both("call = \"60s\"").unwrap();
    both("admit = \"2s\"").unwrap();
    let error = both("call = \"2m\"").unwrap_err();
    assert_eq!(error.code(), "TB-CONFIG-VALUE");
    for part in ["`timeouts.call`", "`deadlines.call`", "toml:6", "toml:8"] {
        assert!(error.to_string().contains(part), "{error}");
    }
    let variables = [("TOLLBOOK_REPLAY_RETENTION", "0s"), ("TOLLBOOK_REHEARSAL_KEEP", "7d")];
    let error = read_with(LEAST, &variables).unwrap_err();
    for (name, _) in variables {
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn an_error_names_the_key_as_it_was_written() {
    for (added, part) in [
        ("[replay]\nretention = 1\n", "`replay.retention` cannot be"),
        ("[rehearsal]\nkeep = 1\n", "`rehearsal.keep` cannot be"),
        ("[replay]\nkeep = \"1d\"\n", "known here: retention, bytes"),
    ] {
        let error = read(&format!("{LEAST}{added}")).unwrap_err();
        assert!(error.to_string().contains(part), "{error}");
    }
}

#[test]
fn json_output_keeps_the_former_names() {
    let layers = ConfigLayers::default().text("own", CURRENT).unwrap();
    let shown = crate::reload::settings_in_use(&layers, &layers.config).settings;
    let set = shown.iter().filter(|one| one.source != "default");
    let keys: Vec<&str> = set.map(|one| one.key.as_str()).collect();
    let former =
        ["deadlines.call", "programs.mode", "people.listen", "rehearsal.keep", "rehearsal.bytes"];
    assert_eq!(keys, former);
    for key in KEYS {
        assert_eq!(current_name(&key.stable_name()), key.to_string());
    }
    assert_eq!(current_name("later.key"), "later.key");
}

#[test]
fn an_error_does_not_repeat_the_archives_access_key() {
    for setting in [
        "credentials = \"id:SECRET\"",
        "url = \"https://id:SECRET@s3.example/bucket\"",
        "keys_url = \"https://s3.example/bucket?signature=SECRET\"",
    ] {
        let error = read(&format!("{LEAST}[archive]\n{setting}\n")).unwrap_err();
        assert!(error.to_string().contains("cannot be `…`"), "{error}");
    }
}
