//! Parses Cedar policies. It reads the whole language, and keeps of each expression only what a
//! translation can use.

use super::lex::{CedarSyntaxError, CedarToken, tokens, unescaped};

/// The maximum depth of nested expressions and of chained field accesses.
const DEPTH_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct CedarExpr {
    /// Its byte offset.
    pub(super) at: usize,
    pub(super) form: ExprForm,
}

#[derive(Clone, Debug)]
pub(super) enum ExprForm {
    Bool(bool),
    Long(i64),
    Text(String),
    Variable(String),
    /// A type and an ID.
    Entity(String, String),
    Set(Vec<CedarExpr>),
    All(Vec<CedarExpr>),
    Any(Vec<CedarExpr>),
    Not(Box<CedarExpr>),
    If(Box<[CedarExpr; 3]>),
    Field(Box<CedarExpr>, String),
    Has(Box<CedarExpr>, Vec<String>),
    /// The parts between the wildcards.
    Like(Box<CedarExpr>, Vec<String>),
    Is(Box<CedarExpr>, String),
    /// A comparison, `in`, a function, or a method with its receiver first.
    Apply(String, Vec<CedarExpr>),
    /// Valid Cedar that has no counterpart in a policy. The text names the construct.
    Other(&'static str),
}

#[derive(Debug)]
pub(super) struct CedarPolicy {
    pub(super) permits: bool,
    /// The constraints on principal, action and resource, and then the conditions.
    pub(super) conditions: Vec<CedarExpr>,
}

struct CedarParser<'t> {
    /// The remaining tokens in reverse order, so that `pop` returns the next one.
    tokens: Vec<(usize, CedarToken<'t>)>,
    depth: usize,
}

type Parsing<T = CedarExpr> = Result<T, CedarSyntaxError>;

pub(super) fn policies(text: &str) -> Parsing<Vec<CedarPolicy>> {
    let mut parser = CedarParser { tokens: tokens(text)?, depth: 0 };
    parser.tokens.reverse();
    let mut all = Vec::new();
    while *parser.peek() != CedarToken::End {
        all.push(parser.policy()?);
    }
    Ok(all)
}

impl<'t> CedarParser<'t> {
    fn peek(&self) -> &CedarToken<'t> {
        self.tokens.last().map_or(&CedarToken::End, |(_, token)| token)
    }

    fn at(&self) -> usize {
        self.tokens.last().map_or(0, |(at, _)| *at)
    }

    /// Takes the next token if it is this sign or word.
    fn take(&mut self, wanted: &str) -> bool {
        let is_next =
            matches!(self.peek(), CedarToken::Sign(it) | CedarToken::Word(it) if *it == wanted);
        is_next && self.tokens.pop().is_some()
    }

    fn expected<T>(&self, wanted: &str) -> Parsing<T> {
        let found = match self.peek() {
            CedarToken::Sign(it) | CedarToken::Word(it) | CedarToken::Digits(it) => {
                format!("`{it:.40}`")
            }
            CedarToken::Quoted(_) => "a string".to_owned(),
            CedarToken::End => "the end of the file".to_owned(),
        };
        Err((self.at(), format!("expected {wanted}, but found {found}")))
    }

    fn need(&mut self, wanted: &str) -> Parsing<()> {
        if self.take(wanted) { Ok(()) } else { self.expected(&format!("`{wanted}`")) }
    }

    fn word(&mut self) -> Parsing<&'t str> {
        let CedarToken::Word(word) = *self.peek() else {
            return self.expected("a name");
        };
        self.tokens.pop();
        Ok(word)
    }

    fn pattern(&mut self, is_pattern: bool) -> Parsing<Vec<String>> {
        let CedarToken::Quoted(text) = *self.peek() else {
            return self.expected("a string");
        };
        let parts = unescaped(text, is_pattern);
        let parts =
            parts.ok_or_else(|| (self.at(), "this string has an invalid escape".to_owned()))?;
        self.tokens.pop();
        Ok(parts)
    }

    fn string(&mut self) -> Parsing<String> {
        Ok(self.pattern(false)?.concat())
    }

    fn is_string(&self) -> bool {
        matches!(self.peek(), CedarToken::Quoted(_))
    }

    fn policy(&mut self) -> Parsing<CedarPolicy> {
        while self.take("@") {
            self.word()?;
            if self.take("(") {
                self.string()?;
                self.need(")")?;
            }
        }
        let permits = self.take("permit");
        if !permits && !self.take("forbid") {
            return self.expected("`permit` or `forbid`");
        }
        self.need("(")?;
        let mut conditions = Vec::new();
        for variable in ["principal", "action", "resource"] {
            if *self.peek() != CedarToken::Word(variable) {
                return self.expected(&format!("`{variable}`"));
            }
            let scope = self.relation()?;
            conditions.extend((!matches!(scope.form, ExprForm::Variable(_))).then_some(scope));
            if !self.take(",") && variable != "resource" {
                return self.expected("`,`");
            }
        }
        self.need(")")?;
        while !self.take(";") {
            conditions.push(self.clause()?);
        }
        Ok(CedarPolicy { permits, conditions })
    }

    fn clause(&mut self) -> Parsing {
        let at = self.at();
        let is_when = self.take("when");
        if !is_when && !self.take("unless") {
            return self.expected("`when`, `unless` or `;`");
        }
        let is_extension = matches!(self.peek(), CedarToken::Word(_)) && self.word().is_ok();
        self.need("{")?;
        if is_extension {
            let mut open = 1_usize;
            while open > 0 && *self.peek() != CedarToken::End {
                let token = self.tokens.pop().map(|(_, token)| token);
                open += usize::from(token == Some(CedarToken::Sign("{")));
                open -= usize::from(token == Some(CedarToken::Sign("}")));
            }
            return Ok(CedarExpr { at, form: ExprForm::Other("this kind of clause") });
        }
        let condition = self.expression()?;
        self.need("}")?;
        Ok(if is_when {
            condition
        } else {
            CedarExpr { at, form: ExprForm::Not(Box::new(condition)) }
        })
    }

    fn descend(&mut self) -> Parsing<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err((
                self.at(),
                format!("expressions are nested more than {DEPTH_MAX} levels deep"),
            ));
        }
        Ok(())
    }

    fn expression(&mut self) -> Parsing {
        let at = self.at();
        let depth = self.depth;
        self.descend()?;
        let expression = if self.take("if") {
            let test = self.expression()?;
            self.need("then")?;
            let then = self.expression()?;
            self.need("else")?;
            let form = ExprForm::If(Box::new([test, then, self.expression()?]));
            CedarExpr { at, form }
        } else {
            let all = |parser: &mut Self| parser.chain("&&", ExprForm::All, Self::relation);
            self.chain("||", ExprForm::Any, all)?
        };
        self.depth = depth;
        Ok(expression)
    }

    fn chain(
        &mut self,
        sign: &str,
        form: fn(Vec<CedarExpr>) -> ExprForm,
        part: fn(&mut Self) -> Parsing,
    ) -> Parsing {
        let first = part(self)?;
        if !self.take(sign) {
            return Ok(first);
        }
        let at = first.at;
        let mut all = vec![first, part(self)?];
        while self.take(sign) {
            all.push(part(self)?);
        }
        Ok(CedarExpr { at, form: form(all) })
    }

    fn relation(&mut self) -> Parsing {
        let left = self.arithmetic()?;
        let at = left.at;
        let signs = ["==", "!=", "<", "<=", ">", ">=", "in"];
        let form = if let Some(sign) = signs.into_iter().find(|sign| self.take(sign)) {
            ExprForm::Apply(sign.to_owned(), vec![left, self.arithmetic()?])
        } else if self.take("like") {
            ExprForm::Like(Box::new(left), self.pattern(true)?)
        } else if self.take("has") {
            let is_quoted = self.is_string();
            let mut keys = vec![if is_quoted { self.string()? } else { self.word()?.to_owned() }];
            while !is_quoted && self.take(".") {
                keys.push(self.word()?.to_owned());
            }
            ExprForm::Has(Box::new(left), keys)
        } else if self.take("is") {
            let mut kind = self.word()?.to_owned();
            while self.take("::") {
                kind = format!("{kind:.200}::{}", self.word()?);
            }
            match self.take("in") {
                true => self.arithmetic().map(|_| ExprForm::Other("a group of entities"))?,
                false => ExprForm::Is(Box::new(left), kind),
            }
        } else {
            return Ok(left);
        };
        Ok(CedarExpr { at, form })
    }

    fn arithmetic(&mut self) -> Parsing {
        let mut left = self.unary()?;
        while ["+", "-", "*"].into_iter().any(|sign| self.take(sign)) {
            self.unary()?;
            left.form = ExprForm::Other("arithmetic");
        }
        Ok(left)
    }

    fn unary(&mut self) -> Parsing {
        let at = self.at();
        let depth = self.depth;
        let form = if self.take("!") {
            self.descend()?;
            ExprForm::Not(Box::new(self.unary()?))
        } else if self.take("-") {
            self.descend()?;
            match *self.peek() {
                CedarToken::Digits(digits) => self.number(&format!("-{digits}"))?,
                CedarToken::Word(_)
                | CedarToken::Quoted(_)
                | CedarToken::Sign(_)
                | CedarToken::End => self.unary().map(|_| ExprForm::Other("arithmetic"))?,
            }
        } else {
            self.member()?.form
        };
        self.depth = depth;
        Ok(CedarExpr { at, form })
    }

    fn number(&mut self, text: &str) -> Parsing<ExprForm> {
        let number =
            text.parse().map_err(|_| (self.at(), "this number is too large".to_owned()))?;
        self.tokens.pop();
        Ok(ExprForm::Long(number))
    }

    fn member(&mut self) -> Parsing {
        let at = self.at();
        let mut left = CedarExpr { at, form: self.primary()? };
        loop {
            let form = if self.take(".") {
                let name = self.word()?.to_owned();
                match self.take("(") {
                    true => {
                        ExprForm::Apply(name, [left].into_iter().chain(self.list(")")?).collect())
                    }
                    false => ExprForm::Field(Box::new(left), name),
                }
            } else if self.take("[") {
                let key = self.string()?;
                self.need("]")?;
                ExprForm::Field(Box::new(left), key)
            } else {
                return Ok(left);
            };
            self.descend()?;
            left = CedarExpr { at, form };
        }
    }

    fn list(&mut self, end: &str) -> Parsing<Vec<CedarExpr>> {
        let mut all = Vec::new();
        while !self.take(end) {
            if end == "}" {
                if self.is_string() {
                    self.string()?;
                } else {
                    self.word()?;
                };
                self.need(":")?;
            }
            all.push(self.expression()?);
            if !self.take(",") {
                self.need(end)?;
                break;
            }
        }
        Ok(all)
    }

    fn primary(&mut self) -> Parsing<ExprForm> {
        let token = self.peek().clone();
        match token {
            CedarToken::Digits(digits) => self.number(digits),
            CedarToken::Quoted(_) => self.string().map(ExprForm::Text),
            CedarToken::Word(_) => self.named(),
            CedarToken::Sign(_) if self.take("[") => self.list("]").map(ExprForm::Set),
            CedarToken::Sign(_) if self.take("{") => {
                self.list("}").map(|_| ExprForm::Other("a record"))
            }
            CedarToken::Sign(_) if self.take("?") => {
                self.word().map(|_| ExprForm::Other("a template's slot"))
            }
            CedarToken::Sign(_) if self.take("(") => {
                let inner = self.expression()?;
                self.need(")").map(|()| inner.form)
            }
            CedarToken::Sign(_) | CedarToken::End => self.expected("an expression"),
        }
    }

    /// A variable, a truth value, an entity or the call of a function.
    fn named(&mut self) -> Parsing<ExprForm> {
        let at = self.at();
        let mut name = self.word()?.to_owned();
        while self.take("::") {
            if self.is_string() {
                return Ok(ExprForm::Entity(name, self.string()?));
            }
            name = format!("{name:.200}::{}", self.word()?);
        }
        match &*name {
            _ if self.take("(") => Ok(ExprForm::Apply(format!("{name}()"), self.list(")")?)),
            "true" | "false" => Ok(ExprForm::Bool(name == "true")),
            "principal" | "action" | "resource" | "context" => Ok(ExprForm::Variable(name)),
            _ => {
                Err((at, format!("unknown name `{name:.40}`; arguments are under `context.input`")))
            }
        }
    }
}

impl CedarExpr {
    /// Calls `visit` for this expression and all inside it.
    pub(super) fn each<'e>(&'e self, visit: &mut dyn FnMut(&'e Self)) {
        visit(self);
        match &self.form {
            ExprForm::Set(all)
            | ExprForm::All(all)
            | ExprForm::Any(all)
            | ExprForm::Apply(_, all) => {
                all.iter().for_each(|one| one.each(visit));
            }
            ExprForm::If(all) => all.iter().for_each(|one| one.each(visit)),
            ExprForm::Not(one)
            | ExprForm::Field(one, _)
            | ExprForm::Has(one, _)
            | ExprForm::Like(one, _)
            | ExprForm::Is(one, _) => one.each(visit),
            ExprForm::Bool(_)
            | ExprForm::Long(_)
            | ExprForm::Text(_)
            | ExprForm::Variable(_)
            | ExprForm::Entity(..)
            | ExprForm::Other(_) => {}
        }
    }

    /// Calls `change` for all expressions inside this one, and then for this one.
    pub(super) fn rewrite(&mut self, change: &mut dyn FnMut(&mut Self)) {
        match &mut self.form {
            ExprForm::Set(all)
            | ExprForm::All(all)
            | ExprForm::Any(all)
            | ExprForm::Apply(_, all) => {
                all.iter_mut().for_each(|one| one.rewrite(change));
            }
            ExprForm::If(all) => all.iter_mut().for_each(|one| one.rewrite(change)),
            ExprForm::Not(one)
            | ExprForm::Field(one, _)
            | ExprForm::Has(one, _)
            | ExprForm::Like(one, _)
            | ExprForm::Is(one, _) => one.rewrite(change),
            ExprForm::Bool(_)
            | ExprForm::Long(_)
            | ExprForm::Text(_)
            | ExprForm::Variable(_)
            | ExprForm::Entity(..)
            | ExprForm::Other(_) => {}
        }
        change(self);
    }

    pub(super) fn is_variable(&self, name: &str) -> bool {
        matches!(&self.form, ExprForm::Variable(own) if own == name)
    }
}
