//! Reports applied copies of library policies that a later release has corrected.

use tollbook_api::Diagnosis;
use tollbook_state::State;

/// The library's name for a policy, a text that only its faulty form has, and the fault.
const FAULTS: [(&str, [&str; 2], &str); 4] = [
    (
        "known-risks",
        ["gh-change", "tar|unzip -C|--directory|-d <write>"],
        "lets many commands change clouds, databases and folders outside the workspace without \
         approval",
    ),
    (
        "known-risks",
        ["reads-last", "!--help|--dry-run <subcommands:changing-verb>"],
        "lets commands such as `cdk watch` and `terraform state pull` change remote systems or \
         print credentials without approval",
    ),
    (
        "supabase",
        ["Anything but reading the schema `public`", r#""information_schema.*""#],
        "can read the passwords of foreign servers without approval",
    ),
    (
        "guarded",
        ["awk-effect", "print[^;}]*[>|]"],
        "lets `awk` run commands, and Git change other repositories, without approval",
    ),
];

pub(super) fn check(state: &State) -> Vec<Diagnosis> {
    let mut found = Vec::new();
    for policy in state.policies.iter() {
        for (original, marks, fault) in FAULTS {
            if marks.iter().all(|mark| policy.text.contains(mark)) {
                let message = format!(
                    "the policy `{}` is based on an earlier `{original}` from the library, which \
                     {fault}; compare it with `tollbook policy library {original}`, and apply the \
                     corrections",
                    policy.name
                );
                found.push(Diagnosis::warning("policies", message));
            }
        }
    }
    found
}
