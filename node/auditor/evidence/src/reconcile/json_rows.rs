//! Reads chosen fields of JSON Lines, or of the one list of objects in a JSON document.

use tollbook_policy::json::{Kind, Value};
use tollbook_report::PaperMoney;

use super::sheet_row::{EachRow, OtherCells, RowShape, SheetRow};
use crate::amounts::ExactAmount;
use crate::auditor_files::parse_json;

/// A column is a key, or keys that are joined by dots.
fn field<'d>(object: Value<'d>, column: &str) -> Option<Value<'d>> {
    object.get(column).or_else(|| {
        let (key, rest) = column.split_once('.')?;
        field(object.get(key)?, rest)
    })
}

fn cell(value: Value<'_>) -> String {
    let exponential = value.number_text().filter(|number| number.contains(['e', 'E']));
    match exponential.and_then(|number| ExactAmount::of_call(number)?.units()) {
        Some(units) => PaperMoney { units, currency: String::new() }.plain(),
        None if value.is_null() => String::new(),
        None => value.as_str().as_deref().unwrap_or_else(|| value.raw()).trim().to_owned(),
    }
}

struct JsonRows<'a> {
    columns: &'a [&'a str],
    is_found: Vec<bool>,
    has_fraction: bool,
    each: EachRow<'a>,
}

impl JsonRows<'_> {
    fn add(&mut self, line: u32, object: Value<'_>) -> Result<(), String> {
        if object.kind() != Kind::Object {
            return Err(format!("line {line} is not one JSON object; convert it with `jq -c`"));
        }
        let cells = self.columns.iter().zip(&mut self.is_found).map(|(column, is_found)| {
            let Some(value) = field(object, column) else { return String::new() };
            let text = cell(value);
            *is_found = true;
            self.has_fraction |= value.kind() == Kind::Number && text.contains('.');
            text
        });
        let cells = Vec::from_iter(cells);
        let cells = Vec::from_iter(cells.iter().map(String::as_str));
        let shape = RowShape::Usual;
        let content = OtherCells::Details;
        (self.each)(SheetRow { line, cells: &cells, missing: Box::default(), shape, content });
        Ok(())
    }

    fn add_document(&mut self, text: &str) -> Result<(), String> {
        let json = parse_json(text, 1)?;
        let root = json.root();
        let is_list = |it: &Value<'_>| it.element(0).is_some_and(|it| it.kind() == Kind::Object);
        let lists = root.entries().map(|(_, value)| value).chain([root]).filter(is_list);
        let is_row = self.columns.iter().all(|column| field(root, column).is_some());
        let rows = match Vec::from_iter(lists)[..] {
            [list] if !is_row => Vec::from_iter(list.elements()),
            [_, _, ..] if !is_row => {
                return Err("it has several lists of objects; take out one with `jq`".to_owned());
            }
            _ => vec![root],
        };
        let mut line = 1_usize;
        let mut counted = 0;
        for row in rows {
            line += text.get(counted..row.offset()).unwrap_or_default().matches('\n').count();
            counted = row.offset();
            self.add(u32::try_from(line).unwrap_or(u32::MAX), row)?;
        }
        Ok(())
    }
}

/// Returns whether a chosen column has a JSON number with a fraction.
pub(super) fn read(text: &str, columns: &[&str], each: EachRow<'_>) -> Result<bool, String> {
    let is_found = vec![false; columns.len()];
    let mut rows = JsonRows { columns, is_found, has_fraction: false, each };
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let is_whole =
        |line: &str| line.trim_start().starts_with('{') && line.trim_end().ends_with('}');
    let mut first_lines = lines.clone();
    if first_lines.next().is_some_and(|(_, line)| is_whole(line)) && first_lines.next().is_some() {
        for (line, object) in lines {
            rows.add(line, parse_json(object, line)?.root())?;
        }
    } else {
        rows.add_document(text)?;
    }
    match columns.iter().zip(rows.is_found).find(|(_, is_found)| !is_found) {
        Some((column, _)) => Err(format!("no line has the field `{column}`; names are exact")),
        None => Ok(rows.has_fraction),
    }
}
