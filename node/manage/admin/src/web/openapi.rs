//! Generates `openapi.json` from the routes and their types.

use std::collections::BTreeMap;

use http::StatusCode;
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use tollbook_api::{LabelledSources, LiveCalls, OwnGrant, Problem};

use super::route::{AdminRoute, SchemaOf, schema_of};
use super::team_choice::TeamUse;

/// Requests and responses need separate generators, because a field that is optional in a request
/// is always present in a response.
struct SchemaGenerators {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

pub(crate) fn document(routes: &[AdminRoute]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
    });
    let mut generators = SchemaGenerators {
        requests: settings.clone().for_deserialize().into_generator(),
        responses: settings.for_serialize().into_generator(),
    };
    let mut paths = BTreeMap::<_, Map<_, _>>::new();
    for route in routes {
        let methods = paths.entry(route.path().replace('*', "")).or_default();
        let method = route.method.as_str().to_ascii_lowercase();
        methods.insert(method, operation(route, &mut generators));
    }
    // Types that no route declares: a line of `audit/live`, and "My access" on the SSO listener.
    let others: [SchemaOf; 3] =
        [schema_of::<LabelledSources>, schema_of::<LiveCalls>, schema_of::<OwnGrant>];
    drop(others.map(|schema| schema(&mut generators.responses)));
    let problem = schema_of::<Problem>(&mut generators.responses);
    let mut schemas = generators.responses.take_definitions(true);
    // A type that is used in both directions gets its request schema.
    schemas.extend(generators.requests.take_definitions(true));
    let refused = json!({
        "description": "What happened, and what to do.",
        "content": { "application/problem+json": { "schema": problem } },
    });
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Tollbook's admin API",
            "version": "1",
            "description": "`x-role` is the minimum role that a route requires. \
                With `x-teams`, that \
                            role in a team is enough, and the header `Tollbook-Team` selects the \
                            team. Later releases may add fields to responses.",
        },
        "security": [{ "token": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "responses": { "Refused": refused },
            "schemas": schemas,
        },
    })
}

fn operation(route: &AdminRoute, generators: &mut SchemaGenerators) -> Value {
    let refused = json!({ "$ref": "#/components/responses/Refused" });
    let mut responses = Map::from_iter([("default".to_owned(), refused)]);
    for output in &route.outputs {
        let schema = output.schema.map(|schema| schema(&mut generators.responses));
        let description = match output.status {
            StatusCode::ACCEPTED => "The change waits for two-person approval.",
            StatusCode::SERVICE_UNAVAILABLE => "Not ready.",
            _ => "Success.",
        };
        let media = schema.map_or_else(|| json!({}), |schema| json!({ "schema": schema }));
        let response =
            json!({ "description": description, "content": { output.media_type: media } });
        responses.insert(output.status.as_str().to_owned(), response);
    }
    let mut operation = Map::new();
    let mut set = |name: &str, value| operation.insert(name.to_owned(), value);
    set("summary", route.summary.into());
    set("responses", responses.into());
    match route.needs {
        Some(needed) => set("x-role", needed.least_role().name().into()),
        None => set("security", json!([])),
    };
    if route.teams != TeamUse::Closed {
        set("x-teams", true.into());
    }
    let parameters = parameters(route, &mut generators.requests);
    if !parameters.is_empty() {
        set("parameters", parameters.into());
    }
    if let Some((schema, required)) = route.input.body {
        let content = json!({ "application/json": { "schema": schema(&mut generators.requests) } });
        set("requestBody", json!({ "required": required, "content": content }));
    }
    operation.into()
}

fn parameters(route: &AdminRoute, generator: &mut SchemaGenerator) -> Vec<Value> {
    let text = |name: &str, place: &str| {
        let schema = json!({ "type": "string" });
        json!({ "name": name, "in": place, "required": place == "path", "schema": schema })
    };
    let path = route.path();
    let segments = path.split('/').filter(|segment| segment.starts_with('{'));
    let in_path = segments.map(|segment| text(segment.trim_matches(['{', '*', '}']), "path"));
    let in_headers = route.input.headers.iter().map(|name| text(name, "header"));
    let query = route.input.query.map(|schema| schema(generator));
    let fields = query.as_ref().and_then(|query| query.get("properties")?.as_object());
    let in_query = fields.into_iter().flatten().map(|(name, schema)| {
        let mut schema = schema.clone();
        // A parameter can be left out, but cannot be null.
        if let Some(Value::Array(types)) = schema.get_mut("type") {
            types.retain(|one| one != "null");
        }
        if let Some(keywords) = schema.as_object_mut() {
            keywords.remove("default");
        }
        json!({ "name": name, "in": "query", "schema": schema })
    });
    in_path.chain(in_headers).chain(in_query).collect()
}
