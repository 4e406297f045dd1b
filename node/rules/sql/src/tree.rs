//! Compares every node of a statement's tree with the rule.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::ControlFlow;
use core::slice;

use sqlparser::ast::{
    AccessExpr, Expr, FromTable, Function, Ident, InTarget, Insert, LockType, Merge, MergeAction,
    ObjectName, OnConflictAction, OnInsert, Query, Select, SetExpr, SqliteOnConflict, Statement,
    TableAlias, TableFactor, TableObject, Visit as _, Visitor,
};
use sqlparser::tokenizer::Location;

use crate::dialect::SqlDialect::{MySql, Postgres, Sqlite};
use crate::keywords::{is_reserved, keyword};
use crate::lexer::unexpected;
use crate::names::fold;
use crate::objection::SqlObjection;
use crate::rule::{SqlRule, SqlStatementKind as Kind};
use crate::scope::{QueryScope, is_cte};

/// The functions that Postgres calls without parentheses, even in `FROM`.
const VALUE_FUNCTIONS: [&str; 12] = [
    "current_catalog",
    "current_date",
    "current_role",
    "current_schema",
    "current_time",
    "current_timestamp",
    "current_user",
    "localtime",
    "localtimestamp",
    "session_user",
    "system_user",
    "user",
];

pub(crate) fn check(rule: &SqlRule, text: &str, query: &Query) -> Result<(), SqlObjection> {
    if !matches!(
        *query.body,
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)
    ) {
        rule.check_statement(Kind::Select, "SELECT")?;
    }
    let mut visitor = SqlVisitor {
        rule,
        text,
        scopes: Vec::new(),
        location: Location::new(1, 0),
        objection: None,
    };
    _ = query.visit(&mut visitor);
    visitor.objection.map_or(Ok(()), Err)
}

struct SqlVisitor<'a> {
    rule: &'a SqlRule,
    text: &'a str,
    /// The enclosing queries, from the outermost.
    scopes: Vec<QueryScope>,
    /// The latest name, which locates nodes that have no position of their own.
    location: Location,
    /// Stored here because returning it would enlarge every frame of the recursion.
    objection: Option<SqlObjection>,
}

impl Visitor for SqlVisitor<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        self.scopes.push(QueryScope::new(query, self.rule));
        self.step(|this| this.query(query))
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        self.step(|this| this.finish_query(query))
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.step(|this| match select.into {
            Some(_) => Err(SqlObjection::forbidden("the clause", "INTO")),
            None => this.rule.check_statement(Kind::Select, "SELECT"),
        })
    }

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        self.step(|this| this.change(statement))
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        self.step(|this| this.source(factor))
    }

    fn pre_visit_expr(&mut self, expression: &Expr) -> ControlFlow<()> {
        self.step(|this| this.expression(expression))
    }

    fn pre_visit_ident(&mut self, name: &Ident) -> ControlFlow<()> {
        self.location = name.span.start;
        self.step(|this| {
            this.supported_if(
                name.quote_style.is_some() || !is_reserved(keyword(&name.value, this.rule.dialect)),
            )
        })
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "nodes that are not listed are refused")]
impl SqlVisitor<'_> {
    fn step(
        &mut self,
        check: impl FnOnce(&mut Self) -> Result<(), SqlObjection>,
    ) -> ControlFlow<()> {
        self.objection = check(self).err();
        match self.objection {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    }

    fn unsupported(&self) -> SqlObjection {
        unexpected(self.text, self.location)
    }

    fn supported_if(&self, is_supported: bool) -> Result<(), SqlObjection> {
        if is_supported { Ok(()) } else { Err(self.unsupported()) }
    }

    fn part(&self, part: &Ident) -> Result<String, SqlObjection> {
        match part.quote_style {
            Some('\'') => Err(unexpected(self.text, part.span.start)),
            style => Ok(fold(&part.value, style, self.rule.dialect)),
        }
    }

    fn name(&self, name: &ObjectName) -> Result<Vec<String>, SqlObjection> {
        let parts = name.0.iter();
        parts.map(|part| self.part(part.as_ident().ok_or_else(|| self.unsupported())?)).collect()
    }

    fn query(&self, query: &Query) -> Result<(), SqlObjection> {
        for lock in &query.locks {
            let clause = match lock.lock_type {
                LockType::Share => "FOR SHARE",
                LockType::Update => "FOR UPDATE",
            };
            self.rule.check_clause(Kind::Update, clause)?;
        }
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.part(&cte.alias.name)?;
            self.supported_if(cte.alias.columns.iter().all(|column| column.data_type.is_none()))?;
        }
        Ok(())
    }

    fn finish_query(&mut self, query: &Query) -> Result<(), SqlObjection> {
        self.table_commands(&query.body)?;
        let scope = self.scopes.pop().unwrap_or_default();
        scope.possible_calls().try_for_each(|name| self.field(name))?;
        if let Some(outer) = self.scopes.last_mut() {
            outer.finish_subquery(scope);
        }
        Ok(())
    }

    /// Checks each `TABLE name`, which the parser's visitor does not report as a table.
    fn table_commands(&self, body: &SetExpr) -> Result<(), SqlObjection> {
        let mut pending = Vec::from([body]);
        while let Some(body) = pending.pop() {
            if let SetExpr::SetOperation { left, right, .. } = body {
                pending.extend([&**right, &**left]);
            } else if let SetExpr::Table(table) = body {
                self.rule.check_statement(Kind::Select, "TABLE")?;
                let parts = table.schema_name.iter().chain(&table.table_name);
                self.table(&ObjectName::from(Vec::from_iter(parts.cloned())))?;
            }
        }
        Ok(())
    }

    fn change(&self, statement: &Statement) -> Result<(), SqlObjection> {
        let (returning, on_conflict) = match statement {
            Statement::Insert(insert) => {
                self.insert(insert)?;
                (&insert.returning, insert.or)
            }
            Statement::Update(update) => {
                self.rule.check_statement(Kind::Update, "UPDATE")?;
                self.target(&update.table.relation)?;
                (&update.returning, update.or)
            }
            Statement::Delete(delete) => {
                self.rule.check_statement(Kind::Delete, "DELETE")?;
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) =
                    &delete.from;
                from.iter().try_for_each(|table| self.target(&table.relation))?;
                (&delete.returning, None)
            }
            Statement::Merge(merge) => return self.merge(merge),
            _ => return Err(self.unsupported()),
        };
        if on_conflict == Some(SqliteOnConflict::Replace) {
            self.rule.check_clause(Kind::Delete, "OR REPLACE")?;
        }
        match returning {
            Some(_) => self.rule.check_clause(Kind::Select, "RETURNING"),
            None => Ok(()),
        }
    }

    fn insert(&self, insert: &Insert) -> Result<(), SqlObjection> {
        self.rule.check_statement(Kind::Insert, "INSERT")?;
        let TableObject::TableName(name) = &insert.table else {
            return Err(self.unsupported());
        };
        self.rule.check_table(&self.name(name)?)?;
        match &insert.on {
            None => Ok(()),
            Some(OnInsert::OnConflict(conflict)) => match conflict.action {
                OnConflictAction::DoNothing => Ok(()),
                OnConflictAction::DoUpdate(_) => self.rule.check_clause(Kind::Update, "DO UPDATE"),
            },
            Some(_) => self.rule.check_clause(Kind::Update, "ON DUPLICATE KEY UPDATE"),
        }
    }

    fn merge(&self, merge: &Merge) -> Result<(), SqlObjection> {
        self.rule.check_statement(Kind::Select, "MERGE")?;
        self.rule.check_statement(Kind::Update, "MERGE")?;
        self.target(&merge.table)?;
        merge.clauses.iter().try_for_each(|clause| match clause.action {
            MergeAction::Insert(_) => self.rule.check_clause(Kind::Insert, "THEN INSERT"),
            MergeAction::Delete { .. } => self.rule.check_clause(Kind::Delete, "THEN DELETE"),
            MergeAction::Update(_) | MergeAction::DoNothing { .. } => Ok(()),
        })
    }

    /// Checks the table that a statement changes. A CTE of the same name does not hide it.
    fn target(&self, factor: &TableFactor) -> Result<(), SqlObjection> {
        match factor {
            TableFactor::Table { name, args: None, .. } => self.rule.check_table(&self.name(name)?),
            _ => Err(self.unsupported()),
        }
    }

    fn source(&mut self, factor: &TableFactor) -> Result<(), SqlObjection> {
        match factor {
            TableFactor::Table { name, args: None, .. } => self.table(name),
            TableFactor::Table { name, alias, .. } | TableFactor::Function { name, alias, .. } => {
                self.table_function(name, alias.as_ref())
            }
            TableFactor::Derived { .. }
            | TableFactor::NestedJoin { .. }
            | TableFactor::JsonTable { .. } => Ok(()),
            _ => Err(self.unsupported()),
        }
    }

    fn table(&self, name: &ObjectName) -> Result<(), SqlObjection> {
        match (self.rule.dialect, bare_word(name).as_deref()) {
            (MySql, Some("dual")) => return Ok(()),
            (Postgres, Some(word)) if VALUE_FUNCTIONS.contains(&word) => {
                return Err(SqlObjection::ambiguous(
                    word,
                    "put a table of this name in double quotes",
                ));
            }
            _ => {}
        }
        match &*self.name(name)? {
            [only] if is_cte(&self.scopes, only, self.rule.dialect) => Ok(()),
            name => self.rule.check_table(name),
        }
    }

    fn table_function(
        &mut self,
        name: &ObjectName,
        alias: Option<&TableAlias>,
    ) -> Result<(), SqlObjection> {
        let mut name = self.name(name)?;
        self.rule.check_table_function(&name)?;
        let (alias, column) = match alias.map(|alias| (&alias.name, &*alias.columns)) {
            _ if self.rule.dialect != Postgres => return Ok(()),
            // The default alias is the function's name, and `trim` is syntax for `btrim`.
            None if name == ["trim"] => ("btrim".into(), None),
            None => (name.pop().unwrap_or_default(), None),
            Some((alias, [])) => (self.part(alias)?, None),
            Some((alias, [column])) => (self.part(alias)?, Some(self.part(&column.name)?)),
            Some(_) => return Ok(()),
        };
        if let Some(scope) = self.scopes.last_mut() {
            scope.add_scalar(alias, column.as_ref());
        }
        Ok(())
    }

    fn expression(&mut self, expression: &Expr) -> Result<(), SqlObjection> {
        match expression {
            Expr::Function(function) => self.function(function),
            Expr::CompoundIdentifier(parts) => {
                parts.array_windows().try_for_each(|[alias, name]| self.column(alias, name))
            }
            Expr::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain),
            Expr::In { target, .. } => match target {
                InTarget::List(_) | InTarget::Subquery(_) => Ok(()),
                InTarget::Table { name, args: None } => self.table(name),
                InTarget::Table { name, .. } => self.table_function(name, None),
                InTarget::Unnest(_) => Err(self.unsupported()),
            },
            _ => self.supported_if(only_computes(expression)),
        }
    }

    fn function(&self, function: &Function) -> Result<(), SqlObjection> {
        // The parser represents this syntax as calls.
        let is_syntax = matches!(
            (self.rule.dialect, bare_word(&function.name).as_deref()),
            (Postgres, Some("all" | "any" | "array" | "row")) | (MySql, Some("row" | "values"))
        );
        match is_syntax {
            true => Ok(()),
            false => self.rule.check_function(&self.name(&function.name)?),
        }
    }

    fn column(&mut self, alias: &Ident, name: &Ident) -> Result<(), SqlObjection> {
        match self.rule.dialect {
            Postgres => {
                let alias = self.part(alias)?;
                let name = self.part(name)?;
                if let Some(scope) = self.scopes.last_mut() {
                    scope.add_reference(alias, name);
                }
                Ok(())
            }
            // In MariaDB's Oracle mode, this advances a sequence.
            MySql if name.value.eq_ignore_ascii_case("nextval") => self.field(&name.value),
            MySql | Sqlite => Ok(()),
        }
    }

    /// Checks a chain such as `t.tags[1].name` or `(address).city`.
    fn access(&mut self, root: &Expr, chain: &[AccessExpr]) -> Result<(), SqlObjection> {
        self.supported_if(self.rule.dialect == Postgres)?;
        let mut qualifier = match root {
            Expr::Identifier(name) => Some(name),
            _ => None,
        };
        for access in chain {
            match (access, qualifier) {
                (AccessExpr::Subscript(_), _) => qualifier = None,
                (AccessExpr::Dot(Expr::Identifier(name)), Some(alias)) => {
                    self.column(alias, name)?;
                    qualifier = Some(name);
                }
                (AccessExpr::Dot(Expr::Identifier(name)), None) => self.field(&self.part(name)?)?,
                (AccessExpr::Dot(_), _) => return Err(self.unsupported()),
            }
        }
        Ok(())
    }

    /// Checks a name after a dot that the database calls as a function if there is no such field.
    fn field(&self, name: &String) -> Result<(), SqlObjection> {
        // Columns of the harmless table functions. No built-in function has these names.
        if matches!(&**name, "key" | "ordinality" | "value") {
            return Ok(());
        }
        self.rule.check_function(slice::from_ref(name)).map_err(|_| {
            SqlObjection::ambiguous(&format!(".{name}"), "it is a column or a function call")
        })
    }
}

/// The name in lower case, if it is one unquoted word.
fn bare_word(name: &ObjectName) -> Option<String> {
    let [only] = &*name.0 else { return None };
    let word = only.as_ident().filter(|word| word.quote_style.is_none())?;
    Some(word.value.to_ascii_lowercase())
}

/// Whether the node only computes a value from its children, which are visited separately.
fn only_computes(expression: &Expr) -> bool {
    macro_rules! is_one_of {
        ($($node:ident)*) => { matches!(expression, $(Expr::$node { .. })|*) };
    }
    is_one_of! {
        AllOp AnyOp Array AtTimeZone Between BinaryOp Case Cast Collate Convert Cube Exists Extract
        GroupingSets ILike Identifier Interval IsDistinctFrom IsFalse IsNotDistinctFrom IsNotFalse
        IsNotNull IsNotTrue IsNotUnknown IsNull IsTrue IsUnknown Like MatchAgainst MemberOf Nested
        Overlay Position Prefixed QualifiedWildcard RLike Rollup SimilarTo Subquery Substring Trim
        Tuple TypedString UnaryOp Value
    }
}
