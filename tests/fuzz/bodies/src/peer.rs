//! Fuzzes the data that a node receives from its peers.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;

use tollbook_raft::{FrameReader, PeerMessageFormat};
use tollbook_state::codec::{decode_batch, encode_batch};
use tollbook_state::command::{
    Batch, BatchId, Command, Genesis, GrantId, GrantPut, LimitRow, PolicyDigest, PolicyPut,
    RuleRow, Scope, ServerId, ServerPut, TokenHash, Upstream, Window,
};
use tollbook_state::{EntryMeta, Payload, State};

const MESSAGE_BYTES_MAX: usize = 300;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A state with a server, a policy and a grant, and its stored rows.
static BEGUN: LazyLock<(State, Rows)> = LazyLock::new(|| {
    let mut begun = (State::new(), Rows::new());
    let place = BatchId { node: 1, boot: 1, sequence: 1 };
    let commands = begin();
    apply(&mut begun, 1, &encode_batch(&Batch { place, commands }));
    assert!(begun.0.grants.iter().next().is_some());
    begun
});

/// The first byte selects how the rest is interpreted. A message must re-encode to the same bytes.
/// A stream must parse the same however it is chunked. Applying a batch must not panic, and the
/// rows that it writes must load as the same state.
///
/// # Panics
/// If that does not hold.
pub fn peer(data: &[u8]) {
    let Some((kind, bytes)) = data.split_first() else {
        return;
    };
    let kind = usize::from(*kind);
    if let Some(form) = PeerMessageFormat::ALL.get(kind) {
        if let Some(again) = form.again(bytes) {
            assert_eq!(again, bytes, "{form:?}");
        }
    } else if kind % 2 == 0 {
        assert_eq!(messages(bytes, 1 + kind / 8), messages(bytes, usize::MAX));
    } else {
        batch(bytes);
    }
}

/// Parses a stream in chunks. Returns the messages, and the number of bytes left over or the size
/// of the rejected message.
fn messages(bytes: &[u8], chunk: usize) -> (Vec<Bytes>, usize) {
    let mut reader = FrameReader::default();
    let mut messages = Vec::new();
    for chunk in bytes.chunks(chunk) {
        reader.push(Bytes::copy_from_slice(chunk));
        loop {
            match reader.frame(MESSAGE_BYTES_MAX) {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => break,
                Err(refused) => return (messages, refused.bytes),
            }
        }
    }
    (messages, reader.len())
}

fn batch(bytes: &[u8]) {
    if let Ok(batch) = decode_batch(bytes) {
        assert_eq!(decode_batch(&encode_batch(&batch)), Ok(batch));
    }
    let mut world = BEGUN.clone();
    apply(&mut world, 2, bytes);
    let (state, rows) = world;
    assert_eq!(State::load(rows.into_iter()), Ok(state));
}

fn apply((state, rows): &mut (State, Rows), log_index: u64, batch: &[u8]) {
    let meta = EntryMeta { term: 1, log_index, node: 1, stamp: None };
    for (key, value) in state.apply(meta, Payload::Batch(batch)).writes {
        match value {
            Some(value) => drop(rows.insert(key, value)),
            None => drop(rows.remove(&key)),
        }
    }
}

fn begin() -> Vec<Command> {
    let actor = || "fuzz".to_owned();
    let server = ServerId([7; 16]);
    let limit = |max| LimitRow {
        rule: "/tools/post/limits/0".into(),
        pointer: "/tools/post/limits/0".into(),
        message: None,
        counter: format!("posts-{max}"),
        window: Window::Month,
        scope: Scope::Grant,
        max,
    };
    vec![
        Command::Genesis(Genesis {
            origin: "fuzz.example/log".into(),
            log_key: "key".into(),
            members: vec![(1, "node-key".into())],
            software: "fuzz".into(),
            prior: None,
        }),
        Command::ServerPut(ServerPut {
            actor: actor(),
            server,
            name: "server".into(),
            upstream: Upstream::Http { url: "http://127.0.0.1:1/".into(), headers: Vec::new() },
            expected: 0,
        }),
        Command::PolicyPut(PolicyPut {
            actor: actor(),
            name: "p".into(),
            digest: PolicyDigest([1; 32]),
            text: r#"{"version":"1"}"#.into(),
            rules: vec![RuleRow {
                rule: "/tools/post/require/0".into(),
                pointer: "/tools/post/require/0".into(),
                message: None,
            }],
            limits: vec![limit(3), limit(300)],
            expected: None,
        }),
        Command::GrantPut(GrantPut {
            actor: actor(),
            grant: GrantId(*b"grant0000001"),
            label: "grant".into(),
            owner: None,
            server,
            policy: Some("p".into()),
            token: TokenHash([2; 32]),
            not_before: None,
            expires: None,
            expected: 0,
        }),
    ]
}
