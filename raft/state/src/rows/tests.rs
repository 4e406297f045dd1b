//! Pins the order of rows, which is part of the stored format.

use alloc::boxed::Box;
use alloc::string::String;

use super::console::ConsoleRow as Console;
use super::oauth::OAuthRow as OAuth;
use super::tools::ToolRow as Tools;
use super::{CounterKey, KnownRow, ReachRow, Row, SenderRow};
use crate::Account;
use crate::command::ValueHash;
use crate::command::{
    CallId, CredentialId, GrantId, Handle, HookFactKind, HookKey, JoinTokenId, LockId, Micros,
    PolicyDigest, ServerId, SetHolder, SignInId, UsedProof, UserId, Window,
};
use crate::known::table::FIRST_VALUE;

/// With another order, a node would write other `seal` records than an earlier release does.
#[test]
#[rustfmt::skip]
fn rows_keep_the_order_in_which_writes_are_hashed() {
    let (grant, server, call) = (GrantId([0; 12]), ServerId([0; 16]), CallId([0; 16]));
    let (handle, sign_in, credential) = (Handle([0; 16]), SignInId([0; 12]), CredentialId([0; 16]));
    let (name, time, account) = (String::new, Micros(0), || Account::Grant(grant));
    let counter = CounterKey {
        end: time, start: time, window: Window::Day, account: account(), counter: name().into(),
    };
    let proof = UsedProof { until: time, hash: [0; 16] };
    let rows = [
        Row::Baseline, Row::Capture, Row::Census, Row::Cluster, Row::Counted(grant),
        Row::Counter(counter), Row::Credential(credential), Row::DayKey(grant, 0),
        Row::Grant(grant), Row::Gs(grant), Row::Handle(grant, handle),
        Row::JoinToken(JoinTokenId([0; 12])), Row::Manifest(server), Row::Meta,
        Row::OAuth(OAuth::Code(sign_in)), Row::OAuth(OAuth::Connector(server)),
        Row::OAuth(OAuth::Lease(credential)), Row::OAuth(OAuth::SsoUser(name())),
        Row::OAuth(OAuth::Rules), Row::OAuth(OAuth::SignIn(sign_in)),
        Row::Open(call), Row::Origin, Row::PayloadFile, Row::Policy(name()), Row::Pruned,
        Row::Round(grant, handle), Row::Seen(0, 0), Row::Server(server), Row::Settled(call),
        Row::Start(0), Row::Sweep,
        Row::Tools(Tools::Inventory(server)), Row::Tools(Tools::Request(name())),
        Row::Tools(Tools::Staff(name())), Row::Tools(Tools::Sums(account())),
        Row::Tools(Tools::Task(grant, handle)),
        Row::Tools(Tools::TaskPolicy(PolicyDigest([0; 32]))),
        Row::Tools(Tools::Tool(server, name())), Row::Tools(Tools::Variants(server, name())),
        Row::Tools(Tools::Pinned(server)), Row::Tools(Tools::RoleTerms(name())),
        Row::Console(Console::Change(name())), Row::Console(Console::Control),
        Row::Console(Console::Former(name(), 0)), Row::Console(Console::Ticket([0; 32])),
        Row::Console(Console::Authors(name())),
        Row::Vault, Row::Destination(name()), Row::LegalHold(name()), Row::Setting(b'X'),
        Row::Parts(grant), Row::Shadow(name()),
        Row::Sender(SenderRow::Binding(grant)), Row::Sender(SenderRow::Key(sign_in)),
        Row::Sender(SenderRow::Proof(proof)), Row::Sender(SenderRow::Assertion(sign_in)),
        Row::Annotations, Row::User(UserId(0)), Row::GrantHistory(grant), Row::UserImport,
        Row::GrantDays(grant), Row::Written,
        Row::Lock(LockId(0)), Row::Denials(grant),
        Row::TaskCall(grant, Handle([0; 16])), Row::TokensSince,
        KnownRow::Key(SetHolder::Shared).into(), KnownRow::Key(SetHolder::User(UserId(0))).into(),
        KnownRow::Key(SetHolder::Grant(grant)).into(), KnownRow::Value(FIRST_VALUE).into(),
        KnownRow::Supplied(SetHolder::Shared, 0).into(),
        hook(HookFactKind::Workspace), hook(HookFactKind::Call), hook(HookFactKind::Conversation),
        Row::Software(server),
        Row::Issuer(name()), Row::LogKeyChanges, Row::Evicted,
        Row::Mark(Box::new((CallId([0; 16]), ValueHash([0; 16])))), Row::Check(name()),
        Row::Managed(name()), Row::Recovery, ReachRow::TeamReach(name()).into(),
        Row::Holder(crate::command::CallerKey { grant, caller: [0; 16] }),
    ];
    for (row, next) in rows.iter().zip(rows.iter().skip(1)) {
        assert!(row < next, "{row:?} must come before {next:?}");
    }
}

fn hook(kind: HookFactKind) -> Row {
    Row::Hook(HookKey::new(kind, SetHolder::Shared, b"").into())
}
