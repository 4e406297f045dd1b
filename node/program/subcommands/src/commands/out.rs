//! Command output: data on stdout, everything else on stderr. A closed pipe is not an error.
//! `tollbook_verify::out` escapes and writes the text.

use serde::Serialize;

use tollbook_api as api;
use tollbook_audit::verdict::Verdict;
use tollbook_hooks::HookClient;
use tollbook_verify::out::{self, table_text};
pub(super) use tollbook_verify::out::{message, note, warn};

use super::{Exit, Failure, Output};

/// Prints exactly one line: a line break in the text is escaped too.
pub(super) fn line(text: &str) -> Result<(), Failure> {
    Ok(out::line(text)?)
}

/// Prints text that has its own line ends. Use [`line`] for text that contains untrusted names.
pub(super) fn text(text: &str) -> Result<(), Failure> {
    Ok(out::text(text)?)
}

/// Prints bytes without escaping. Use only for signed data, or the contents of the user's own file.
pub(super) fn bytes(bytes: &[u8]) -> Result<(), Failure> {
    Ok(out::bytes(bytes)?)
}

/// Prints one JSON document on one line.
pub(super) fn json(value: &impl Serialize) -> Result<(), Failure> {
    Ok(out::json(value)?)
}

/// One JSON document on one line.
pub(super) fn json_line(value: &impl Serialize) -> Result<String, Failure> {
    Ok(out::json_line(value)?)
}

/// Prints a list: as a table, one JSON array, or one object a line.
pub(super) fn list<T: Serialize>(
    output: Output,
    items: &[T],
    heads: &[&str],
    row: impl Fn(&T) -> Vec<String>,
) -> Result<(), Failure> {
    Ok(out::list(output, items, heads, row)?)
}

/// Ends a command that checks something: says what to do unless it has passed.
pub(super) fn verdict(verdict: &Verdict, printed: Result<(), Failure>) -> Result<Exit, Failure> {
    let exit = exit_with(verdict.into(), printed)?;
    out::next_step(verdict);
    Ok(exit)
}

/// Prints a check's result, then `rows`, then what it has not found to be right.
pub(super) fn checked<T: Serialize>(
    output: Output,
    verdict: &Verdict,
    item: &T,
    rows: &[(&'static str, String)],
) -> Result<Exit, Failure> {
    let result = verdict.conclusion().name();
    let rows = [&[("result", result.to_owned())], rows, &verdict.rows()].concat();
    let item = CheckedItem { result, item, next_step: verdict.next_step() };
    self::verdict(verdict, object(output, &item, &rows))
}

#[derive(Serialize)]
struct CheckedItem<'a, T> {
    result: &'static str,
    #[serde(flatten)]
    item: &'a T,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_step: Option<&'a str>,
}

/// Returns `exit` even if stdout was closed, so that a closed pipe does not hide a command's
/// result.
pub(super) fn exit_with(exit: Exit, printed: Result<(), Failure>) -> Result<Exit, Failure> {
    match printed {
        Ok(()) | Err(Failure::Closed) => Ok(exit),
        Err(failure) => Err(failure),
    }
}

/// Prints one object: as two columns or as JSON.
pub(super) fn object<T: Serialize>(
    output: Output,
    item: &T,
    rows: &[(&str, String)],
) -> Result<(), Failure> {
    match output {
        Output::Json | Output::Jsonl => json(item),
        Output::Table => {
            let cells = rows.iter().map(|(name, value)| vec![(*name).to_owned(), value.clone()]);
            table(&[], cells)
        }
    }
}

fn table(heads: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Result<(), Failure> {
    text(&table_text(heads, rows))
}

/// Prints a table to stderr, for commands whose stdout is a file that the table explains.
pub(super) fn summary(heads: &[&str], rows: impl Iterator<Item = Vec<String>>) {
    note(table_text(heads, rows).trim_end());
}

/// Prints one bar for each count, in proportion to their sum.
pub(super) fn bars(counts: &[(&str, u64)]) -> Result<(), Failure> {
    const BAR_CHARS: u64 = 40;
    let all = counts.iter().map(|(_, count)| count).sum::<u64>().max(1);
    let width = counts.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    counts.iter().try_for_each(|(name, count)| {
        let bar: String = (0..(count * BAR_CHARS).div_ceil(all)).map(|_| '█').collect();
        line(format!("{name:width$}{count:>8}  {bar}").trim_end())
    })
}

/// The value, or `-` if it is missing.
pub(super) fn or_dash(value: Option<&str>) -> String {
    value.unwrap_or("-").to_owned()
}

/// A server's endpoint for display: the URL with its name, if the node has one.
pub(super) fn server_endpoint(server: &api::Server) -> String {
    let named = server.named_endpoint.as_ref();
    let named = if is_routable(&server.name) { named } else { None };
    named.unwrap_or(&server.endpoint).clone()
}

/// A grant's endpoint for display: the server's name under `address`, which ends in `/mcp/`.
pub(super) fn endpoint(by_id: &str, address: &str, server: &str) -> String {
    if !is_routable(server) {
        return by_id.to_owned();
    }
    format!("{address}{server}/")
}

/// The URL for each client, from the endpoint of a hooks server.
pub(super) fn hook_urls(endpoint: &str) -> [(&'static str, String); 5] {
    HookClient::ALL.map(|client| ("hook", format!("{endpoint}{}", client.name())))
}

/// Whether a URL with this name reaches the server. Clients drop `.` and `..` from a path, and the
/// gateway reads a UUID as an ID.
fn is_routable(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && uuid::Uuid::try_parse(name).is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_shown_by_name_only_if_that_url_works() {
        let id = "01a2b19d-c244-7238-a90d-ececb63f20d3";
        let by_id = "http://h/mcp/ID/";
        let address = "http://h/mcp/";
        assert_eq!(endpoint(by_id, address, "shop"), "http://h/mcp/shop/");

        for name in ["", ".", "..", id] {
            assert_eq!(endpoint(by_id, address, name), by_id);
        }
    }
}
