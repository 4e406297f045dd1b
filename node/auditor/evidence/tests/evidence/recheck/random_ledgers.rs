//! Generated accounts under random filters. Correct ones pass both of an auditor's tests, and none
//! passes with one fault in the chosen population.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;

use tollbook_evidence::history::rfc_3339;
use tollbook_evidence::package::{Identities, read_identities};
use tollbook_evidence::recheck::{AuditorPolicy, Population, recheck_against};
use tollbook_evidence::reconcile::{LedgerMapping, LedgerRows, reconcile};
use tollbook_report::WorkingPaper;

use super::signed_log::{START, SignedLog, TestCall, to_test, write_identity};
use super::{ANNA, CARL, HOUR};

const USUAL_LEDGERS: u64 = 12;
const THOROUGH_LEDGERS: u64 = 1_000;
/// One step takes place in each, after the log's first.
const HOURS: u64 = 14;
const CURRENCIES: [(&str, usize); 3] = [("EUR", 2), ("JPY", 0), ("KWD", 3)];
const AMOUNT_MAX: u64 = 1_000_000;
/// Nobody pays a vendor whose account they have changed, and no item is over the cap.
const RULE: &str = r#"{"version": "1", "default": "allow",
  "marks": {"changed": {"kinds": ["text"], "expires": "30d"}},
  "tools": {
    "change": {"mark": [{"name": "changed", "values": ["args.vendor"]}]},
    "pay": {"deny_if": [
      {"marked": {"name": "changed", "values": ["args.vendor"], "by": "user"}},
      {"conditions": [{"path": "args.items[*].amount", "op": "gt", "value": 1000000}]}]}}}"#;

/// xorshift64.
struct Dice(u64);

impl Dice {
    fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 20) % end
    }

    fn is_heads(&mut self) -> bool {
        self.below(2) == 0
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[usize::try_from(self.below(all.len() as u64)).unwrap()].clone()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Paid,
    FailedInText,
    FailedByStatus,
    Denied,
}

/// One item of a payment, or one row.
#[derive(Clone, Debug)]
struct Item {
    hour: u64,
    key: u64,
    amount: u64,
    currency: (&'static str, usize),
}

#[derive(Clone, Debug)]
struct Payment {
    hour: u64,
    items: Vec<Item>,
    vendor: &'static str,
    ending: Ending,
}

/// Anna makes all payments.
#[derive(Clone, Debug)]
struct Accounts {
    payments: Vec<Payment>,
    /// The hour, the grant and the vendor of each change of an account.
    changes: Vec<(u64, &'static str, &'static str)>,
    rows: Vec<Item>,
    /// The hours that the log has.
    hours: u64,
    since: Option<u64>,
    until: Option<u64>,
    currency: Option<&'static str>,
    /// Without times, the file has only the period's rows.
    has_times: bool,
    reports_only_payments: bool,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Bypass,
    /// With the key of a call that has failed, or is outside the period.
    BypassWithOldKey,
    BypassWithOldKeyAndAmount,
    ChangedAmount,
    MissingRow,
    DoubleBooking,
    DoublePayment,
    OwnVendor,
    OverCap,
    ShortLog,
}

const FAULTS: [Fault; 10] = [
    Fault::Bypass,
    Fault::BypassWithOldKey,
    Fault::BypassWithOldKeyAndAmount,
    Fault::ChangedAmount,
    Fault::MissingRow,
    Fault::DoubleBooking,
    Fault::DoublePayment,
    Fault::OwnVendor,
    Fault::OverCap,
    Fault::ShortLog,
];

/// The middle of an hour, so that no call is near an end of the period.
const fn time_of(hour: u64) -> u64 {
    START + hour * HOUR + HOUR / 2
}

impl Accounts {
    fn generate(dice: &mut Dice) -> Self {
        let currency = dice.pick(&CURRENCIES);
        let mut payments = Vec::new();
        for hour in 1..HOURS {
            let endings = [Ending::FailedInText, Ending::FailedByStatus, Ending::Denied];
            let item = |at| Item {
                hour,
                key: dice.below(6),
                amount: 1 + dice.below(900) * 1000 + hour * 10 + at,
                // Every period has this hour, so it has something to test.
                currency: if hour == HOURS / 2 { currency } else { dice.pick(&CURRENCIES) },
            };
            let items = Vec::from_iter((0..=hour % 3).map(item));
            let mut pay = |ending| {
                payments.push(Payment { hour, items: items.clone(), vendor: "acme", ending });
            };
            // A failure, a payment, or a failure and its retry.
            let choice = if hour == HOURS / 2 { 1 } else { dice.below(4) };
            if choice % 3 == 0 {
                pay(dice.pick(&endings));
            }
            if choice > 0 {
                pay(Ending::Paid);
            }
        }
        let paid = payments.iter().filter(|payment| payment.ending == Ending::Paid);
        let since = 1 + dice.below(HOURS / 2);
        let until = HOURS / 2 + 1 + dice.below(HOURS / 2 - 1);
        Self {
            rows: paid.flat_map(|payment| payment.items.clone()).collect(),
            payments,
            changes: vec![(0, CARL, "acme"), (HOURS / 2, ANNA, "other")],
            hours: HOURS,
            since: dice.is_heads().then_some(since),
            until: dice.is_heads().then_some(until),
            currency: dice.is_heads().then_some(currency.0),
            has_times: dice.is_heads(),
            reports_only_payments: dice.is_heads(),
        }
    }

    fn is_in_period(&self, hour: u64) -> bool {
        (self.since.unwrap_or(0)..self.until.unwrap_or(HOURS)).contains(&hour)
    }

    fn has_currency(&self, item: &Item) -> bool {
        self.currency.is_none_or(|code| code == item.currency.0)
    }

    /// Returns whether the log has changed.
    fn plant(&mut self, fault: Fault, dice: &mut Dice) -> bool {
        let chosen = self.rows.iter().enumerate();
        let chosen =
            chosen.filter(|(_, row)| self.is_in_period(row.hour) && self.has_currency(row));
        let (at, row) = dice.pick(&Vec::from_iter(chosen.map(|(at, row)| (at, row.clone()))));
        let is_old = |it: &&Payment| it.ending != Ending::Paid || !self.is_in_period(it.hour);
        let old = self.payments.iter().filter(is_old).flat_map(|payment| payment.items.clone());
        let old = Vec::from_iter(old.filter(|item| self.has_currency(item)));
        let mut old = if old.is_empty() { row.clone() } else { dice.pick(&old) };
        old.hour = row.hour;
        let payment =
            |items, vendor| Payment { hour: row.hour, items, vendor, ending: Ending::Paid };
        let new = Item { key: 99, ..row.clone() };
        match fault {
            Fault::Bypass => self.rows.push(new),
            Fault::BypassWithOldKey => self.rows.push(Item { amount: AMOUNT_MAX, ..old }),
            Fault::BypassWithOldKeyAndAmount => self.rows.push(old),
            Fault::ChangedAmount => self.rows[at].amount += 5,
            Fault::MissingRow => drop(self.rows.remove(at)),
            Fault::DoubleBooking => self.rows.push(row.clone()),
            Fault::DoublePayment => {
                self.payments.push(payment(vec![row.clone()], "acme"));
                self.rows.extend(dice.is_heads().then(|| row.clone()));
            }
            Fault::OwnVendor => {
                self.changes.push((dice.below(row.hour), ANNA, "own"));
                self.payments.push(payment(vec![new.clone()], "own"));
                self.rows.push(new);
            }
            Fault::OverCap => {
                let large = Item { amount: AMOUNT_MAX + 1, ..new };
                self.payments.push(payment(vec![large.clone()], "acme"));
                self.rows.push(large);
            }
            // The file ends with the log, so that only the period shows what is missing.
            Fault::ShortLog => {
                let until = *self.until.insert(HOURS - 1);
                self.hours = HOURS / 2 + 1 + dice.below(until - HOURS / 2 - 1);
                self.rows.retain(|row| row.hour < self.hours);
            }
        }
        matches!(fault, Fault::DoublePayment | Fault::OwnVendor | Fault::OverCap | Fault::ShortLog)
    }

    fn export(&self, dir: &Path, recipient: &str) -> PathBuf {
        let mut log = SignedLog::new(&dir.join("node"), r#"{"version": "1", "default": "allow"}"#);
        log.create_grant(ANNA, "anna", "");
        log.create_grant(CARL, "carl", "");
        for hour in 0..self.hours {
            log.wait(time_of(hour) - log.now());
            for (_, grant, vendor) in self.changes.iter().filter(|change| change.0 == hour) {
                let arguments = &json!({"vendor": vendor}).to_string();
                let id = log.intent(TestCall {
                    grant,
                    tool: "change",
                    arguments,
                    ..TestCall::default()
                });
                log.outcome((grant, &id), "ok", &[], &[]);
            }
            self.payments.iter().filter(|it| it.hour == hour).for_each(|it| it.record(&mut log));
        }
        log.export(&dir.join("export"), None, recipient);
        dir.join("export")
    }

    fn file(&self) -> String {
        let mut lines = vec!["Statement".to_owned(), "Type;Text;Amount;Currency;Time".to_owned()];
        for row in self.rows.iter().filter(|row| self.has_times || self.is_in_period(row.hour)) {
            let (key, (code, decimals), time) =
                (row.key, row.currency, rfc_3339(time_of(row.hour)));
            let digits = format!("{:04}", row.amount);
            let (whole, fraction) = digits.split_at(digits.len() - decimals);
            let amount = format!("{whole},{fraction}0");
            lines.push(format!("Payment;Invoice INV-{key}, thanks;-{amount};{code};{time}"));
            lines.push(format!("Deposit;INV-{key};{amount};{code};Pending"));
        }
        lines.join("\n")
    }

    fn mapping(&self) -> Value {
        let mut rows = vec![json!({"column": "Type", "op": "eq", "value": "payment"})];
        let mut calls = vec![json!({"path": "result.status", "op": "exists"})];
        if let Some(code) = self.currency {
            rows.push(json!({"column": "Currency", "op": "eq", "value": code}));
            calls.push(json!({"path": "args.items[*].currency", "op": "eq", "value": code}));
        }
        json!({
            "match": [{"column": "Text", "column_pattern": "INV-[0-9]+",
                       "path": "args.items[*].ref", "kind": "text"}],
            "compare": [{"column": "Amount", "path": "args.items[*].amount",
                         "minor_units": "path"}],
            "currency": {"column": "Currency", "path": "args.items[*].currency"},
            "time": self.has_times.then(|| json!({"column": "Time", "within_minutes": 10})),
            "decimal": "comma", "ignore_sign": true, "rows": rows, "calls": calls,
        })
    }

    fn papers(&self, export: &Path, key: &Identities, rule: &AuditorPolicy) -> [WorkingPaper; 2] {
        let payments = Population {
            tools: vec!["pay".to_owned()],
            since: self.since.map(|hour| START + hour * HOUR),
            until: self.until.map(|hour| START + hour * HOUR),
            ..Population::default()
        };
        let options = LedgerMapping::read(&self.mapping().to_string()).unwrap().options;
        let rows = LedgerRows::read(&self.file(), &options).unwrap();
        let of_ledger = reconcile(to_test(&[export], key), rows, &payments, &mut |_| {});
        let tools = if self.reports_only_payments { payments.tools.clone() } else { Vec::new() };
        let population = Population { tools, ..payments };
        let of_rule = recheck_against(to_test(&[export], key), rule, &population, &mut |_| {});
        [of_ledger.unwrap(), of_rule.unwrap()]
    }
}

impl Payment {
    fn record(&self, log: &mut SignedLog) {
        let items = self.items.iter().map(|Item { key, amount, currency, .. }| {
            let code = currency.0.to_lowercase();
            json!({"ref": format!("inv-{key}"), "amount": amount, "currency": code})
        });
        let arguments = &json!({"vendor": self.vendor, "items": Vec::from_iter(items)}).to_string();
        let is_denied = self.ending == Ending::Denied;
        let call =
            TestCall { grant: ANNA, tool: "pay", arguments, is_denied, ..TestCall::default() };
        let id = log.intent(call);
        let text = match self.ending {
            Ending::Paid => r#"{"status":"paid"}"#,
            Ending::FailedInText => "The payment has failed",
            Ending::FailedByStatus => return log.outcome((ANNA, &id), "tool_error", &[], &[]),
            Ending::Denied => return,
        };
        log.result((ANNA, &id), &json!({"result": {"content": [{"text": text}]}}).to_string());
    }
}

#[test]
fn correct_ledgers_pass_and_none_with_a_fault_does() {
    let count = std::env::var_os("TOLLBOOK_THOROUGH").map_or(USUAL_LEDGERS, |_| THOROUGH_LEDGERS);
    let (keys, rule) = (TempDir::new().unwrap(), AuditorPolicy::new(RULE).unwrap());
    let recipient = write_identity(&keys.path().join("key"));
    let key = read_identities(&keys.path().join("key")).unwrap();
    for seed in 1..=count {
        let (mut dice, dir) =
            (Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)), TempDir::new().unwrap());
        let accounts = Accounts::generate(&mut dice);
        let export = accounts.export(dir.path(), &recipient);
        for paper in accounts.papers(&export, &key, &rule) {
            assert_eq!(paper.result(), "passed", "seed {seed}: {paper:#?}\n{}", accounts.file());
        }
        for fault in FAULTS {
            let (mut faulty, dir) = (accounts.clone(), TempDir::new().unwrap());
            let own = faulty.plant(fault, &mut dice).then(|| faulty.export(dir.path(), &recipient));
            let papers = faulty.papers(own.as_ref().unwrap_or(&export), &key, &rule);
            let [of_ledger, of_rule] = papers.each_ref().map(|paper| paper.result() == "passed");
            let has_passed = if matches!(fault, Fault::OverCap | Fault::OwnVendor) {
                of_rule
            } else {
                of_ledger || (of_rule && matches!(fault, Fault::ShortLog))
            };
            assert!(!has_passed, "seed {seed}, {fault:?}: {faulty:#?}");
            let mut all = papers.iter().flat_map(WorkingPaper::accountings);
            assert!(all.all(|(_, it)| it.equation().contains('=')), "seed {seed}, {fault:?}");
        }
    }
}
