//! The rules that read a tool's input schema.

use serde_json::Value;

use super::ToolClass::{Destroy, Execute, Money, Secret, Send, Write};
use super::vocabulary::WordList;
use super::words::{self, SplitWords};
use super::{ClassifiedTool, vocabulary as known};

/// One property, at any depth of the schema.
#[derive(Debug)]
struct ToolArgument<'s> {
    /// In lower case, without separators.
    name: String,
    words: SplitWords,
    schema: &'s Value,
    /// The nesting depth; 0 for a top-level property.
    depth: usize,
}

#[derive(Debug)]
pub(super) struct ToolArguments<'s> {
    all: Vec<ToolArgument<'s>>,
    words: Vec<SplitWords>,
}

fn takes(argument: &ToolArgument<'_>) -> String {
    format!("it takes `{}`", argument.name)
}

impl<'s> ToolArguments<'s> {
    pub(super) fn of(schema: &'s Value) -> Self {
        let mut all = Vec::new();
        let mut waiting = vec![(schema, 0)];
        while let Some((schema, depth)) = waiting.pop() {
            waiting.extend(schema.as_array().into_iter().flatten().map(|one| (one, depth)));
            for (keyword, inner) in schema.as_object().into_iter().flatten() {
                let properties = if keyword == "properties" { inner.as_object() } else { None };
                let Some(properties) = properties else {
                    waiting.push((inner, depth + usize::from(keyword.ends_with("defs"))));
                    continue;
                };
                for (name, schema) in properties {
                    let words = SplitWords::of(name);
                    all.push(ToolArgument { name: words.0.concat(), words, schema, depth });
                    waiting.push((schema, depth + 1));
                }
            }
        }
        all.sort_by(|one, two| (one.depth, &one.name).cmp(&(two.depth, &two.name)));
        let top = schema.get("properties").and_then(Value::as_object);
        let mut words =
            Vec::from_iter(top.into_iter().flatten().map(|(name, _)| SplitWords::of(name)));
        words.sort_by(|one, two| one.0.cmp(&two.0));
        Self { all, words }
    }

    /// The words of the top-level arguments' names.
    pub(super) fn words(&self) -> &[SplitWords] {
        &self.words
    }

    /// The name and schema of every property.
    pub(super) fn at_any_depth(&self) -> impl Iterator<Item = (&SplitWords, &'s Value)> {
        self.all.iter().map(|it| (&it.words, it.schema))
    }

    /// The name of a top-level argument with which the caller chooses a URL.
    pub(super) fn url(&self) -> Option<&str> {
        let is_url = |it: &&ToolArgument<'_>| {
            matches!(it.schema.get("format").and_then(Value::as_str), Some("uri" | "url"))
                || (it.schema.get("type").is_some_and(|kind| kind == "string")
                    && described(it.schema).first().is_some_and(begins_with_url))
        };
        let named = self.named("url urls uri webhookurl callbackurl website webpage href");
        let mut all = named.chain(self.all.iter().filter(is_url));
        all.find(|it| it.depth == 0).map(|argument| &*argument.name)
    }

    /// The arguments of these names, at the top level or in one wrapping object.
    fn named(&self, names: &'static str) -> impl Iterator<Item = &ToolArgument<'s>> {
        let near = self.all.iter().filter(|one| one.depth <= 1);
        near.filter(move |one| names.split(' ').any(|name| name == one.name))
    }

    /// The first top-level argument whose last word, or whole name, is in the list.
    fn ending(&self, list: &WordList) -> Option<String> {
        let mut names = self.words.iter().map(|name| (name, name.0.concat()));
        names.find_map(|(name, whole)| {
            (list.has(&whole) || list.has(name.iter().next_back()?)).then_some(whole)
        })
    }

    /// The argument that says where a file is written, if there is one.
    fn place_to_save(&self, name: &SplitWords) -> Option<String> {
        let places = "localpath savepath saveto savedir savetofile targetpath outputpath \
                      outputfile outputfilename outputfilepath outputdir outputdirectory \
                      outputfolder outdir outfile outpath downloaddir downloadsdir downloadpath \
                      exportpath";
        let is_saved_at = |it: &&ToolArgument<'_>| {
            let mut endings = "dir directory file filename folder path".split(' ');
            endings.any(|ending| it.name.ends_with(ending))
                && words::find(&described(it.schema), known::SAVING).is_some()
        };
        let mut all = self.named(places).chain(self.all.iter().filter(is_saved_at));
        let found = all.find(|it| it.depth == 0).map(|it| it.name.clone());
        let saves = name.iter().any(|it| matches!(it, "download" | "extract" | "screenshot"));
        let path = self.named("path filepath filename").next();
        let path = if name.iter().any(|word| word == "screenshot") { path } else { None };
        found
            .or_else(|| if saves { self.ending(known::PLACE_ARGUMENTS) } else { None })
            .or_else(|| Some(path?.name.clone()))
    }

    /// The operations that an argument selects, each with the end of the tool's name as its object.
    pub(super) fn actions(&self, name: &SplitWords) -> Vec<SplitWords> {
        // A longer word is in no list, and would be copied for each operation.
        let object = name.0.iter().skip(name.0.len().saturating_sub(2));
        let object = object.filter(|word| word.len() <= 32).cloned();
        let selectors = self.named("action operation op subcommand");
        let all = selectors.flat_map(|argument| choices(argument.schema));
        let all = all.filter(|choice| choice.find_verb(known::READ_VERBS).is_none());
        all.map(|choice| SplitWords(object.clone().chain(choice.0).collect())).collect()
    }

    /// Adds classes for arguments that choose an operation or hold code, whatever the tool's name.
    pub(super) fn operations(
        &self,
        name: &SplitWords,
        texts: &[SplitWords],
        found: &mut ClassifiedTool,
    ) {
        let selectors = "action operation op method mode command subcommand";
        for argument in self.named(selectors) {
            for choice in choices(argument.schema) {
                let reason = format!("its `{}` can be `{}`", argument.name, choice.0.join("_"));
                if choice.find_verb(known::DESTROY).is_some() {
                    found.add(Destroy, &reason);
                } else if choice.iter().any(|it| known::WRITE_VERBS.has(it) || it == "post") {
                    found.add(Write, &reason);
                }
            }
        }
        let executables =
            self.named("command commands cmd script scriptcontent argv javascript shell");
        if let Some(argument) = executables.into_iter().find(|it| choices(it.schema).is_empty()) {
            found.add(Execute, &takes(argument));
        }
        if let Some(argument) = self.place_to_save(name) {
            found.add(Write, &format!("it can save a file at `{argument}`"));
        }
        if let Some(argument) = self
            .named(
                "ackmode autoack consume markseen markread markasread overwrite visibilitytimeout",
            )
            .next()
        {
            found.add(Write, &takes(argument));
        }
        let mut methods = self.named("method httpmethod").filter(|it| it.depth == 0);
        let has = |names| self.named(names).next().is_some();
        let can_change = |it: &ToolArgument<'_>| {
            let all = choices(it.schema);
            all.is_empty() || all.iter().any(|choice| choice.0 != ["get"])
        };
        let is_method = |word| matches!(word, "patch" | "post" | "put");
        let can_change = methods.any(can_change) || name.iter().next_back().is_some_and(is_method);
        if can_change && has("path endpoint url") && has("body data payload") {
            found.add(Execute, "it sends any request that the caller writes");
        }
        if has("pipeline") && name.iter().any(|word| word == "aggregate") {
            found.add(Execute, "it runs the caller's aggregation pipeline, which can write");
        }
        self.queries(name, texts, found);
    }

    /// Finds a query that the caller writes in a language that can change data.
    fn queries(&self, name: &SplitWords, texts: &[SplitWords], found: &mut ClassifiedTool) {
        let is_query = |word| matches!(word, "query" | "sql" | "statement");
        let is_run = name.iter().any(is_query) || found.is(Write);
        let only_inspects = name.find_verb(known::INSPECTS).is_some();
        let changes_table = name.find_pair(known::TABLE_CHANGES).is_some();
        let in_texts = words::find(texts, known::QUERY_LANGUAGES);
        for argument in self.named("sql sqlquery sqlstatement query queries statement statements") {
            let own = described(argument.schema);
            let language = words::find(&own, known::QUERY_LANGUAGES).or(in_texts);
            let is_sql = argument.name.contains("sql") || changes_table;
            if (is_sql && !only_inspects) || (language.is_some() && is_run) {
                let language = language.unwrap_or("sql");
                found.add(Execute, &format!("it runs the caller's {language}"));
            }
        }
    }

    /// Adds the remaining classes that the arguments imply.
    pub(super) fn effects(
        &self,
        name: &SplitWords,
        texts: &[SplitWords],
        found: &mut ClassifiedTool,
    ) {
        let is_number = |it: &ToolArgument<'_>| {
            matches!(it.schema.get("type").and_then(Value::as_str), Some("integer" | "number"))
        };
        let near = self.all.iter().filter(|it| it.depth <= 1 && !is_number(it)).map(|it| &*it.name);
        let mut urls = near.filter(|name| name.ends_with("url") || name.ends_with("urls"));
        if let Some(url) = self.url().or_else(|| urls.next()) {
            found.add(Send, &format!("it takes `{url}`, which can carry data to any host"));
        }
        let host = self.named("host hostname domain target").find(|it| it.depth == 0);
        if let Some(host) = host
            && (name.find(known::PROBES).is_some()
                || name.find_pair(known::PROBES).is_some()
                || name.iter().any(|word| matches!(word, "http" | "https")))
        {
            found.add(Send, &format!("it contacts the `{}` that the caller names", host.name));
        }
        let secret = |name: &SplitWords| name.find_secret().is_some();
        let names_key = name.iter().any(|word| matches!(word, "key" | "keys"))
            && !name.iter().any(|word| word == "public");
        let reveals = self
            .named(
                "decrypt reveal showvalues unmask withdecryption showsecrets includesecrets \
                    includesensitive",
            )
            .next();
        if let Some(argument) = reveals {
            found.add(Secret, &takes(argument));
        } else if names_key && self.words.iter().chain(texts).any(secret) {
            found.add(Secret, "its name has `key`, and its definition is about credentials");
        }
        if found.is(Write) {
            self.effects_of_writing(name, found);
            self.recipients(name, texts, found);
        }
    }

    fn recipients(&self, name: &SplitWords, texts: &[SplitWords], found: &mut ClassifiedTool) {
        let is_mail = name.find(known::SENT).or_else(|| words::find(texts, known::SENT)).is_some();
        let recipients = self.named("to cc bcc recipient recipients attendees");
        if let Some(argument) = recipients.into_iter().find(|it| is_mail || it.name != "to") {
            found.add(Send, &takes(argument));
        }
    }

    fn effects_of_writing(&self, name: &SplitWords, found: &mut ClassifiedTool) {
        if let Some(argument) = self.named("overwrite force prune hard permanent").next() {
            found.add(Destroy, &takes(argument));
        }
        let changes = name.iter().any(|word| matches!(word, "update" | "set" | "download"));
        let whole = self.named("content contents localpath").find(|it| it.depth == 0);
        if let Some(argument) = whole
            && changes
            && name.find(known::OVERWRITTEN).is_some()
        {
            found.add(Destroy, &format!("it replaces a file with its `{}`", argument.name));
        }
        let batch = self.named("actions calls operations requests").find(|it| it.depth == 0);
        if let Some(argument) = batch
            && name.iter().any(|word| matches!(word, "batch" | "bulk"))
        {
            found.add(Execute, &takes(argument));
        }
        let deletes =
            |name: &&SplitWords| matches!(name.iter().next(), Some("delete" | "drop" | "purge"));
        if let Some(argument) = self.words.iter().find(deletes) {
            found.add(Destroy, &format!("it takes `{}`", argument.0.concat()));
        }
        if let Some(argument) = self.ending(known::STDIO_ARGUMENTS) {
            found.add(Execute, &format!("it takes `{argument}`"));
        }
        for argument in
            self.all.iter().filter(|one| one.name == "action" || one.name == "operation")
        {
            if choices(argument.schema)
                .iter()
                .chain(&described(argument.schema))
                .any(|it| it.find_verb(known::DESTROY).is_some())
            {
                found.add(Destroy, &format!("its `{}` can delete", argument.name));
            }
        }
        for argument in self
            .named("code function expression source sourcecode functioncode")
            .filter(|it| it.depth == 0 || it.name.ends_with("code"))
        {
            let own = described(argument.schema);
            let is_code = words::find(&own, known::CODE).is_some()
                || own.iter().any(|it| it.0.windows(2).any(|two| two == ["source", "code"]));
            let has_language = self.named("language lang runtime").next().is_some();
            if is_code || (argument.name == "code" && has_language) {
                found.add(Execute, &takes(argument));
            }
        }
        if let Some(argument) = self
            .named("confirmcostid limitprice orderid privatekey paymentmethod paymentmethodid")
            .next()
        {
            found.add(Money, &takes(argument));
        }
        let is_amount = |name: &SplitWords| name.find_verb(known::AMOUNTS).is_some();
        let has_amount = self.named("amount").next().is_some() || self.words.iter().any(is_amount);
        if has_amount && name.find(known::GESTURES).is_none() {
            found.add(Money, "it takes an amount");
        }
    }
}

/// As in "The URL of the page", but not in "The ID in the page's URL".
fn begins_with_url(sentence: &SplitWords) -> bool {
    let is_filler = |word: &&str| matches!(*word, "a" | "an" | "the" | "full" | "page" | "web");
    let mut words = sentence.iter().skip_while(is_filler);
    words.next() == Some("url") && !matches!(words.next(), Some("encoded" | "path" | "slug"))
}

pub(super) fn described(schema: &Value) -> Vec<SplitWords> {
    let text = schema.get("description").and_then(Value::as_str);
    text.into_iter().flat_map(words::sentences).collect()
}

/// The values of an `enum` or `const`, also inside `anyOf` and `oneOf`.
fn choices(schema: &Value) -> Vec<SplitWords> {
    let list = |schema: &'_ Value, key| schema.get(key).and_then(Value::as_array).cloned();
    let alternatives = ["anyOf", "oneOf"].into_iter().filter_map(|key| list(schema, key));
    let mut found = Vec::new();
    for one in alternatives.flatten().chain([schema.clone()]) {
        let values = list(&one, "enum").unwrap_or_default();
        let values = values.iter().chain(one.get("const"));
        found.extend(values.filter_map(Value::as_str).map(SplitWords::of));
    }
    found
}
