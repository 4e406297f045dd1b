//! One route of the admin API: its handler, the permission that it needs, and its description.
//!
//! A route's request body and parameters are derived from the types of its handler's arguments.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Extension, Path, RawQuery, Request, State};
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter, on};
use futures_util::future::BoxFuture;
use http::{HeaderMap, Method, StatusCode};
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::team_choice::TeamUse;
use tollbook_api::PendingChange;
use tollbook_state::command::Permission;

use super::named_change::NamedChange;
use super::respond::{IfMatch, JsonBody, OptionalBody, QueryParams};
use crate::AdminContext;

pub(crate) const BYTES: &str = "application/octet-stream";
pub(crate) const CSV: &str = "text/csv";
pub(crate) const LINES: &str = "application/x-ndjson";
pub(crate) const TEXT: &str = "text/plain";

/// A JSON object that has a specification of its own, such as a policy.
pub(crate) type AnyObject = BTreeMap<String, serde_json::Value>;

/// Adds a type to a schema collection, and returns the schema that refers to it.
pub(crate) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

/// A handler without its own type.
type ErasedHandler =
    Arc<dyn Fn(Request, Arc<AdminContext>) -> BoxFuture<'static, Response> + Send + Sync>;

pub(crate) struct AdminRoute {
    pub(crate) method: Method,
    /// Relative to `/api/v1/`, unless it begins with `/`.
    path: &'static str,
    /// `None` if the route needs no token.
    pub(crate) needs: Option<Permission>,
    pub(crate) teams: TeamUse,
    pub(crate) summary: &'static str,
    pub(crate) handler: MethodRouter<Arc<AdminContext>>,
    pub(crate) input: RouteInput,
    pub(crate) outputs: Vec<RouteOutput>,
}

#[derive(Default)]
pub(crate) struct RouteInput {
    /// The body, and whether it is required.
    pub(crate) body: Option<(SchemaOf, bool)>,
    pub(crate) query: Option<SchemaOf>,
    pub(crate) headers: Vec<&'static str>,
}

pub(crate) struct RouteOutput {
    pub(crate) status: StatusCode,
    pub(crate) media_type: &'static str,
    pub(crate) schema: Option<SchemaOf>,
}

/// Describes a handler's argument, or the tuple of all its arguments, for `openapi.json`.
pub(crate) trait DescribesInput {
    fn describe(_: &mut RouteInput) {}
}

impl AdminRoute {
    fn new<H: Handler<T, Arc<AdminContext>>, T: DescribesInput + 'static>(
        method: Method,
        path: &'static str,
        needs: Option<Permission>,
        handler: H,
        summary: &'static str,
    ) -> Self {
        let mut input = RouteInput::default();
        T::describe(&mut input);
        // Axum wraps a handler in a dozen services. For each method of each of them, the compiler
        // would prove again that the handler's future is `Send`, through all types of the state.
        let erased: ErasedHandler =
            Arc::new(move |request, context| Box::pin(handler.clone().call(request, context)));
        Self {
            handler: method_router(&method, erased),
            method,
            path,
            needs,
            teams: TeamUse::Closed,
            summary,
            input,
            outputs: Vec::new(),
        }
    }

    pub(crate) fn path(&self) -> String {
        if self.path.starts_with('/') {
            self.path.to_owned()
        } else {
            format!("/api/v1/{}", self.path)
        }
    }

    /// Opens the route to roles in a team. Its handler must not reach objects other than through
    /// `context.replica`.
    pub(crate) fn for_teams(self) -> Self {
        Self { teams: TeamUse::Scoped, ..self }
    }

    pub(crate) fn for_any_team(self) -> Self {
        Self { teams: TeamUse::Any, ..self }
    }

    /// Declares a response with a `T` and this status.
    pub(crate) fn responds<T: JsonSchema>(self, status: StatusCode) -> Self {
        self.output(status, "application/json", Some(schema_of::<T>))
    }

    pub(crate) fn returns<T: JsonSchema>(self) -> Self {
        self.responds::<T>(StatusCode::OK)
    }

    pub(crate) fn creates<T: JsonSchema>(self) -> Self {
        self.responds::<T>(StatusCode::CREATED)
    }

    /// Declares that the route responds with a [`PendingChange`] in the two-person mode
    /// `everything`.
    pub(crate) fn may_wait(self) -> Self {
        self.responds::<PendingChange>(StatusCode::ACCEPTED)
    }

    /// Declares a response that is not a single JSON document.
    pub(crate) fn sends(self, media_type: &'static str) -> Self {
        self.output(StatusCode::OK, media_type, None)
    }

    pub(crate) fn output(
        mut self,
        status: StatusCode,
        media_type: &'static str,
        schema: Option<SchemaOf>,
    ) -> Self {
        self.outputs.push(RouteOutput { status, media_type, schema });
        self
    }

    /// Declares a body that the handler reads itself, without an extractor.
    pub(crate) fn takes<T: JsonSchema>(mut self) -> Self {
        JsonBody::<T>::describe(&mut self.input);
        self
    }

    pub(crate) fn reads_header(mut self, name: &'static str) -> Self {
        self.input.headers.push(name);
        self
    }
}

fn method_router(method: &Method, handler: ErasedHandler) -> MethodRouter<Arc<AdminContext>> {
    let filter = MethodFilter::try_from(method.clone()).expect("routes use standard methods");
    on(filter, move |State(context), request: Request| handler(request, context))
}

/// A route that needs no token.
pub(crate) fn open<H: Handler<T, Arc<AdminContext>>, T: DescribesInput + 'static>(
    method: Method,
    path: &'static str,
    handler: H,
    summary: &'static str,
) -> AdminRoute {
    AdminRoute::new(method, path, None, handler, summary)
}

macro_rules! guarded_routes {
    ($($name:ident $method:ident),*) => {$(
        pub(crate) fn $name<H: Handler<T, Arc<AdminContext>>, T: DescribesInput + 'static>(
            path: &'static str,
            needs: Permission,
            handler: H,
            summary: &'static str,
        ) -> AdminRoute {
            AdminRoute::new(Method::$method, path, Some(needs), handler, summary)
        }
    )*};
}

guarded_routes!(delete DELETE, get GET, patch PATCH, post POST, put PUT);

pub(crate) fn schema_of<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

impl<T: JsonSchema, const LIMIT: usize> DescribesInput for JsonBody<T, LIMIT> {
    fn describe(input: &mut RouteInput) {
        input.body = Some((schema_of::<T>, true));
    }
}

impl<T: JsonSchema> DescribesInput for OptionalBody<T> {
    fn describe(input: &mut RouteInput) {
        input.body = Some((schema_of::<T>, false));
    }
}

impl<T: JsonSchema> DescribesInput for QueryParams<T> {
    fn describe(input: &mut RouteInput) {
        input.query = Some(T::json_schema);
    }
}

impl DescribesInput for IfMatch {
    fn describe(input: &mut RouteInput) {
        input.headers.push("If-Match");
    }
}

impl DescribesInput for NamedChange {
    fn describe(input: &mut RouteInput) {
        IfMatch::describe(input);
    }
}

impl DescribesInput for HeaderMap {}
impl DescribesInput for RawQuery {}
impl DescribesInput for Request {}
impl<T> DescribesInput for Extension<T> {}
impl<T> DescribesInput for Path<T> {}
impl<T> DescribesInput for Result<Path<T>, PathRejection> {}
impl<T> DescribesInput for State<T> {}

/// Axum names a handler's arguments as a tuple that begins with a marker.
macro_rules! describe_arguments {
    ($($argument:ident)*) => {
        impl<M, $($argument: DescribesInput),*> DescribesInput for (M, $($argument,)*) {
            fn describe(_input: &mut RouteInput) {
                $($argument::describe(_input);)*
            }
        }
    };
}

describe_arguments!();
describe_arguments!(A);
describe_arguments!(A B);
describe_arguments!(A B C);
describe_arguments!(A B C D);
describe_arguments!(A B C D E);
describe_arguments!(A B C D E F);
