//! `hook`: relays a coding agent's hook message to the gateway, and ends as the agent expects.
//!
//! Only the token comes from the environment, which belongs to the user. Proxies, CAs and the
//! gateway's address do not.

mod arguments;
mod folders;
mod outages;
mod relay;

use std::io::{self, Read as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{panic, process, thread};

use tollbook_hooks::{HookClient, HookEvent, HookPhase, PASS, ReportOutline, RolloutStage};
use tollbook_terminal::failure::Exit;
use tollbook_terminal::out::{self, note, warn};

pub use self::arguments::HookArgs;
use self::outages::OutageFiles;
use self::relay::{HookDecision, RelayFailure};

/// Exit code 2 is the only one that blocks a call in every client.
const BLOCK: Exit = Exit::Usage;
/// More than can be parsed, because the gateway still counts the size of a larger result.
const READ_BYTES_MAX: u64 = 256 << 20;

/// Ends the process, from whichever comes first: the response, the timer or a panic.
struct HookEnding {
    client: HookClient,
    stage: RolloutStage,
    outages: OutageFiles,
    /// Set once the message is known to report an outcome.
    has_run: AtomicBool,
    first: Mutex<()>,
}

pub fn run(asked: &HookArgs) -> Exit {
    let ending = Arc::new(HookEnding {
        client: asked.client,
        stage: asked.stage,
        outages: OutageFiles::of(&asked.gateway),
        has_run: AtomicBool::new(false),
        first: Mutex::new(()),
    });
    let on_panic = Arc::clone(&ending);
    let on_timeout = Arc::clone(&ending);
    panic::set_hook(Box::new(move |_| {
        let cause = "an internal error occurred; please report this bug".to_owned();
        exit(on_panic.give_up(&RelayFailure::Invalid(cause)))
    }));
    let seconds = asked.timeout;
    let gateway = asked.gateway.clone();
    // A thread also limits the steps that cannot be cancelled: reading stdin, files and DNS.
    thread::spawn(move || {
        thread::sleep(Duration::from_secs(seconds));
        let cause = format!("no response from {gateway} within {seconds} s; try again later");
        on_timeout.end(Err(RelayFailure::Late(cause)))
    });
    ending.end(read_and_relay(asked, &ending))
}

fn read_and_relay(asked: &HookArgs, ending: &HookEnding) -> Result<HookDecision, RelayFailure> {
    let mut message = Vec::new();
    let read = io::stdin().take(READ_BYTES_MAX).read_to_end(&mut message);
    read.map_err(|error| format!("cannot read the hook message from stdin: {error}"))?;
    // Windows PowerShell begins what it pipes with a byte order mark, and Cursor adds another.
    let mut text = message.as_slice();
    while let Some(rest) = text.strip_prefix("\u{feff}".as_bytes()) {
        text = rest;
    }
    let event = match HookEvent::parse(asked.client, text) {
        Ok(event) => event,
        Err(error) => {
            let mut outline = ReportOutline::default();
            outline.push(text);
            let (report, _) = outline.report(asked.client).ok_or_else(|| error.to_string())?;
            ending.has_run.store(true, Ordering::SeqCst);
            return relay::send(asked, report.phase, text.to_vec().into(), &ending.outages);
        }
    };
    ending.has_run.store(event.phase != HookPhase::Before, Ordering::SeqCst);
    let message = folders::added_to(asked.client, &event)?.map_or_else(|| text.into(), Vec::from);
    relay::send(asked, event.phase, message.into(), &ending.outages)
}

impl HookEnding {
    fn end(&self, result: Result<HookDecision, RelayFailure>) -> ! {
        let _first = self.first.lock();
        exit(match result {
            Ok(HookDecision::Pass) => pass(PASS),
            Ok(HookDecision::Prompt(response)) => {
                out::line(&response).map_or(BLOCK, |()| Exit::Done)
            }
            // Unlike JSON on stdout, an exit code survives a shell profile that prints something.
            Ok(HookDecision::Deny(reason)) => block(self.client, &reason),
            Err(failure) => self.give_up(&failure),
        })
    }

    fn give_up(&self, failure: &RelayFailure) -> Exit {
        let is_pilot = self.stage == RolloutStage::Pilot;
        if is_pilot && matches!(failure, RelayFailure::Late(_)) {
            self.outages.pause();
        }
        if self.has_run.load(Ordering::SeqCst) {
            warn(&format!("Tollbook cannot record the call's outcome: {failure}"));
            return Exit::Done;
        }
        if !is_pilot || matches!(failure, RelayFailure::Invalid(_)) {
            return block(self.client, &format!("Tollbook cannot check this call: {failure}"));
        }
        self.outages.count_call();
        let text = format!("Tollbook did not check this call: {failure}");
        warn(&text);
        // The user can do nothing about an outage, and would see its message at every call.
        match failure {
            RelayFailure::Unauthenticated(_) => pass(&self.client.warning(&text)),
            RelayFailure::Invalid(_) | RelayFailure::Late(_) | RelayFailure::Unavailable(_) => {
                pass(PASS)
            }
        }
    }
}

fn block(client: HookClient, reason: &str) -> Exit {
    if client == HookClient::CopilotCli {
        // Its model never sees stderr.
        drop(out::line(&client.denial(reason)));
    }
    note(reason);
    BLOCK
}

fn pass(response: &str) -> Exit {
    // Without any output, the clients also run the call.
    drop(out::line(response));
    Exit::Done
}

#[expect(clippy::exit, reason = "the timer and the panic handler cannot return an exit code")]
fn exit(status: Exit) -> ! {
    process::exit(status.code().into())
}
