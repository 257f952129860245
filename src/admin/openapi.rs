//! The OpenAPI document of the admin API, generated from its routes.

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::route::{Returns, Route};

/// The body of every error response.
#[derive(Serialize, JsonSchema)]
struct ErrorBody {
    /// A one-line description of the error.
    error: String,
}

/// Builds the document. Within version 1 of the API, fields and routes are added but never removed or renamed.
pub fn document(routes: &[Route]) -> Value {
    // The schemas of OpenAPI 3.1 are those of JSON Schema 2020-12.
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut generator = settings.into_generator();
    let refusal = generator.subschema_for::<ErrorBody>();
    let mut paths: Map<String, Value> = Map::new();
    for Route { spec, returns, .. } in routes {
        let path = spec.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        let mut parameters: Vec<_> = path
            .map(|name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }))
            .collect();
        parameters.extend(spec.query.iter().map(|(name, about)| {
            json!({ "name": name, "in": "query", "description": about, "schema": { "type": "string" } })
        }));
        let answer = match returns {
            Returns::Json(schema) => json!({ "application/json": { "schema": schema(&mut generator) } }),
            Returns::Nothing => json!({ "application/json": { "schema": { "type": "object" } } }),
            Returns::Stream(kind) => json!({ *kind: { "schema": { "type": "string", "format": "binary" } } }),
        };
        let mut operation = json!({
            "summary": spec.about,
            "description": format!("`holdfast {}`", spec.command),
            "operationId": format!("{} {}", spec.method.as_str().to_lowercase(), spec.path),
            "parameters": parameters,
            "responses": {
                "200": { "description": "done", "content": answer },
                "default": {
                    "description": "Error",
                    "content": { "application/json": { "schema": refusal } },
                },
            },
        });
        if let Some(schema) = spec.body {
            let content = json!({ "application/json": { "schema": schema(&mut generator) } });
            operation["requestBody"] = json!({ "required": true, "content": content });
        }
        let methods = paths.entry(spec.path).or_insert_with(|| json!({}));
        methods[spec.method.as_str().to_lowercase()] = operation;
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Holdfast admin API",
            "version": env!("CARGO_PKG_VERSION"),
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
        "security": [{ "token": [] }],
    })
}
