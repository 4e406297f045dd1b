//! The actions of `admin` records, and the kinds of object that they are about. Their spellings are
//! part of the format, and of `tollbook audit changes`.
//!
//! Released verifiers take every action that begins with `grant_`, `policy_` or `server_` for a new
//! revision of that object. Give any other action another prefix.

/// Declares both enums from one table, so that no action lacks a kind or a spelling.
macro_rules! actions {
    ($($kind:ident = $kind_name:literal { $($action:ident = $name:literal),+ $(,)? })+) => {
        /// What an administrative change is about.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ObjectKind {
            $($kind,)+
        }

        /// The `action` of an `admin` record.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum AdminAction {
            $($($action,)+)+
            /// Read from the log of a later release. It may be any restriction.
            Unknown,
        }

        impl ObjectKind {
            pub const ALL: &[Self] = &[$(Self::$kind,)+];

            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $kind_name,)+
                }
            }

            #[must_use]
            pub fn parse(name: &str) -> Option<Self> {
                match name {
                    $($kind_name => Some(Self::$kind),)+
                    _ => None,
                }
            }

            /// The kind that an action is about. An unknown action is listed by its first word, or
            /// else under the cluster.
            #[must_use]
            pub fn of_action(action: &str) -> Self {
                match action {
                    $($($name)|+ => Self::$kind,)+
                    _ => action.split('_').next().and_then(Self::parse).unwrap_or(Self::Cluster),
                }
            }
        }

        impl AdminAction {
            /// The actions that this release writes.
            pub const ALL: &[Self] = &[$($(Self::$action,)+)+];

            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $($(Self::$action => $name,)+)+
                    Self::Unknown => "unknown",
                }
            }

            #[must_use]
            pub fn parse(name: &str) -> Self {
                match name {
                    $($($name => Self::$action,)+)+
                    _ => Self::Unknown,
                }
            }
        }
    };
}

actions! {
    Capture = "capture" { CaptureSet = "capture_set" }
    Check = "check" { CheckPut = "check_put", CheckRemove = "check_remove" }
    Cluster = "cluster" {
        AdminTokenRotate = "admin_token_rotate",
        ClockAccept = "clock_accept",
        CountersPut = "counters_put",
        Join = "join",
        JoinRefused = "join_refused",
        JoinTokenPut = "join_token_put",
        LogKeyRotate = "log_key_rotate",
        LossAccept = "loss_accept",
        LossFound = "loss_found",
        Recover = "recover",
        Version = "version",
    }
    Configuration = "configuration" { Apply = "apply" }
    Confirmation = "confirmation" {
        ApprovalDisplace = "approval_displace",
        ApproverGroup = "approver_group",
        OwnerConfirm = "owner_confirm",
    }
    Credential = "credential" {
        CredentialRemove = "credential_remove",
        CredentialSet = "credential_set",
        RecoveryShown = "recovery_shown",
        VaultRotate = "vault_rotate",
    }
    Destination = "destination" {
        DestinationPut = "destination_put",
        DestinationRemove = "destination_remove",
    }
    Endpoint = "endpoint" { EndpointSet = "endpoint_set" }
    Grant = "grant" {
        GrantPut = "grant_put",
        GrantRemove = "grant_remove",
        GrantRevoke = "grant_revoke",
        GrantRotate = "grant_rotate",
    }
    Guardrails = "guardrails" { GuardrailsSet = "guardrails_set" }
    Hold = "hold" { HoldPut = "hold_put", HoldRemove = "hold_remove" }
    Issuer = "issuer" { IssuerPut = "issuer_put", IssuerRemove = "issuer_remove" }
    Label = "label" { LabelsAdd = "labels_add", OwnerReview = "owner_review" }
    Lock = "lock" {
        LockAdd = "lock_add",
        LockExpire = "lock_expire",
        LockRemove = "lock_remove",
        LockSet = "lock_set",
    }
    Mark = "mark" { MarkLost = "mark_lost", MarkReset = "mark_reset", MarkRestore = "mark_restore" }
    OAuth = "oauth" { OAuthConnect = "oauth_connect", OAuthDisconnect = "oauth_disconnect" }
    Pinning = "pinning" { ToolsMode = "tools_mode" }
    Policy = "policy" { PolicyPut = "policy_put", PolicyRemove = "policy_remove" }
    Process = "process" { ProcessRestart = "process_restart" }
    Proposal = "proposal" {
        ChangeApprove = "change_approve",
        ChangeAsk = "change_ask",
        ChangeFirstApproval = "change_first_approval",
        ChangeRefuse = "change_refuse",
        ChangeUse = "change_use",
    }
    Retention = "retention" {
        RetentionOverride = "retention_override",
        RetentionSet = "retention_set",
    }
    Review = "review" { ReviewDecide = "review_decide", ReviewTotals = "review_totals" }
    Role = "role" { RolePut = "role_put", RoleRemove = "role_remove" }
    Scim = "scim" {
        ScimGroupDelete = "scim_group_delete",
        ScimGroupPut = "scim_group_put",
        ScimMap = "scim_map",
        ScimMembersAdd = "scim_members_add",
        ScimMembersRemove = "scim_members_remove",
        ScimRefused = "scim_refused",
        ScimSet = "scim_set",
        ScimToken = "scim_token",
        ScimUserDelete = "scim_user_delete",
        ScimUserForget = "scim_user_forget",
        ScimUserPut = "scim_user_put",
    }
    Server = "server" { ServerPut = "server_put", ServerRemove = "server_remove" }
    Set = "set" {
        SetAdd = "set_add",
        SetClear = "set_clear",
        SetRemove = "set_remove",
        SetReset = "set_reset",
    }
    Shadow = "shadow" { ShadowPut = "shadow_put", ShadowRemove = "shadow_remove" }
    SignIn = "sign_in" {
        SignIn = "sign_in",
        SignInClosed = "sign_in_closed",
        SignInDenied = "sign_in_denied",
        SignInEnd = "sign_in_end",
        SignInExpired = "sign_in_expired",
        SignInReused = "sign_in_reused",
    }
    SsoRules = "sso_rules" { SignInRules = "sign_in_rules" }
    Suspension = "suspension" {
        SuspensionAdd = "suspension_add",
        SuspensionRemove = "suspension_remove",
    }
    Team = "team" { TeamPut = "team_put", TeamRemove = "team_remove" }
    TeamObject = "team_object" { TeamMarks = "team_marks", TeamMove = "team_move" }
    Tool = "tool" {
        ToolsAccept = "tools_accept",
        ToolsPin = "tools_pin",
        ToolsReject = "tools_reject",
        ToolsWithdraw = "tools_withdraw",
    }
    TwoPerson = "two_person" { BreakGlass = "break_glass", TwoPersonSet = "second_person" }
    User = "user" {
        OwnerAllow = "owner_allow",
        OwnerRemove = "owner_remove",
        OwnerRename = "owner_rename",
        UserErase = "user_erase",
    }
}
