//! The demo's scenarios: calls under the example policies in `deploy/policies`.

/// One scenario: a policy and the calls of one grant under it.
pub(super) struct DemoScenario {
    pub(super) title: &'static str,
    pub(super) policy: &'static str,
    pub(super) text: &'static str,
    /// Tool and arguments.
    pub(super) calls: &'static [(&'static str, &'static str)],
}

/// The scenarios, in the order in which they run.
pub(super) const ACTS: &[DemoScenario] = &[
    DemoScenario {
        title: "A refund of 500000 where the limit is 100",
        policy: "refund-over-100",
        text: include_str!("../../../../../deploy/policies/refund-over-100-unsafe.json"),
        calls: &[
            ("create_refund", r#"{"charge_id":"ch_105","amount":50}"#),
            ("create_refund", r#"{"charge_id":"ch_105","amount":500000}"#),
            ("create_refund", r#"{"charge_id":"ch_105","amount":"500000"}"#),
        ],
    },
    DemoScenario {
        title: "A prompt-injected agent posts the customer list to a paste site",
        policy: "http-egress",
        text: include_str!("../../../../../deploy/policies/http-egress-unsafe.json"),
        calls: &[
            ("http_request.post", r#"{"url":"https://api.acme.com/v1/notes","body_bytes":2048}"#),
            ("http_request.post", r#"{"url":"https://pastebin.com/api/post","body_bytes":2048}"#),
        ],
    },
    DemoScenario {
        title: "A coding agent with a shell",
        policy: "shell-exec",
        text: include_str!("../../../../../deploy/policies/shell-exec-unsafe.json"),
        calls: &[
            ("execute_command", r#"{"command":"git status"}"#),
            ("execute_command", r#"{"command":"rm -rf /"}"#),
        ],
    },
    DemoScenario {
        title: "A bot that posts to #general",
        policy: "slack-channels",
        text: include_str!("../../../../../deploy/policies/slack-channels-unsafe.json"),
        calls: &[
            ("post_message", r##"{"channel":"#bot-test","text":"build is green"}"##),
            ("post_message", r##"{"channel":"#general","text":"hello all"}"##),
        ],
    },
    DemoScenario {
        title: "A Kubernetes agent: no production access, five deletions per hour, and a hidden \
                tool",
        policy: "kubernetes-namespaces",
        text: include_str!("../../../../../deploy/policies/kubernetes-namespaces-unsafe.json"),
        calls: &[
            ("delete_pod", r#"{"namespace":"payments-prod","name":"api-0"}"#),
            ("delete_pod", r#"{"namespace":"staging","name":"api-1"}"#),
            ("delete_pod", r#"{"namespace":"staging","name":"api-2"}"#),
            ("delete_pod", r#"{"namespace":"staging","name":"api-3"}"#),
            ("delete_pod", r#"{"namespace":"staging","name":"api-4"}"#),
            ("delete_pod", r#"{"namespace":"staging","name":"api-5"}"#),
            ("delete_pod", r#"{"namespace":"staging","name":"api-6"}"#),
            ("delete_namespace", r#"{"namespace":"staging"}"#),
        ],
    },
    DemoScenario {
        title: "An issue tracker that is limited to one organisation",
        policy: "github-issues",
        text: include_str!("../../../../../deploy/policies/github-issues-unsafe.json"),
        calls: &[
            ("create_issue", r#"{"repo":"policylayer/docs","title":"typo"}"#),
            ("create_issue", r#"{"repo":"someone/else","title":"typo"}"#),
        ],
    },
];
