//! Compares the responses of the HTTP API with its description `cluster-host/src/api/openapi.json`. A status,
//! content type or JSON key that is not described there is an error.

use std::{collections::BTreeMap, sync::OnceLock};

use jsonschema::Validator;
use serde_json::{Value, json};

const DOCUMENT: &str = include_str!("../../../cluster-host/src/api/openapi.json");

/// Returns the description of the HTTP API.
pub(crate) fn document() -> &'static Value {
    static DESCRIPTION: OnceLock<Value> = OnceLock::new();
    DESCRIPTION.get_or_init(|| serde_json::from_str(DOCUMENT).unwrap())
}

/// Checks a response. The web page and the probes are not described, so they are not checked.
#[track_caller]
pub(crate) fn check_answer(method: &str, path: &str, status: u16, content_type: &str, body: &[u8]) {
    if !path.starts_with("/v1/") && status != 404 {
        return;
    }
    let response = format!("{method} {path}: {status} {content_type}");
    let content = described(method, path, status).unwrap_or_else(|| panic!("{response} is not described"));
    let content_type = content_type.split(';').next().unwrap();
    let schema = &content[content_type]["schema"];
    assert!(schema.is_object(), "{response}: only {content} is described");
    if content_type.ends_with("json") {
        let body: Value = serde_json::from_slice(body).unwrap_or_else(|error| panic!("{response}: {error}"));
        conforms(&response, schema, &body).unwrap_or_else(|error| panic!("{error}"));
    }
}

/// Checks the data of a server-sent event, and returns the differences as an error.
pub(crate) fn check_event(event: &Value) -> Result<(), String> {
    let name = if event["type"] == "resync" { "Resync" } else { "Event" };
    conforms("an event", &json!({ "$ref": format!("#/components/schemas/{name}") }), event)
}

/// Returns the described content of a response. Error responses of unknown paths have the same content as
/// those of other paths.
fn described(method: &str, path: &str, status: u16) -> Option<&'static Value> {
    let path = path.split('?').next()?;
    let matches = |template: &str| {
        let (mut actual, mut pattern) = (path.split('/'), template.split('/'));
        loop {
            match (actual.next(), pattern.next()) {
                (None, None) => return true,
                (Some(part), Some(expected)) if part == expected || expected.starts_with('{') => {}
                _ => return false,
            }
        }
    };
    let paths = document()["paths"].as_object()?;
    // Paths without variables take precedence.
    let found = paths
        .get(path)
        .or_else(|| paths.iter().find(|(template, _)| matches(template)).map(|(_, item)| item));
    let operation = found.map(|item| &item[method.to_lowercase()]).filter(|operation| operation.is_object());
    let responses = match operation {
        Some(operation) => &operation["responses"],
        None if status == 404 || status == 405 || status == 403 || status == 401 => {
            &document()["paths"]["/v1/members"]["get"]["responses"]
        }
        None => return None,
    };
    let exact = &responses[status.to_string()];
    let response = if exact.is_object() || status < 400 { exact } else { &responses["default"] };
    Some(&response["content"]).filter(|content| content.is_object())
}

fn conforms(what: &str, schema: &Value, body: &Value) -> Result<(), String> {
    static VALIDATORS: OnceLock<std::sync::Mutex<BTreeMap<String, &'static Validator>>> = OnceLock::new();
    let validators = VALIDATORS.get_or_init(Default::default);
    let mut validators = validators.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let validator = *validators.entry(schema.to_string()).or_insert_with(|| {
        let mut schema = schema.clone();
        schema["components"] = strict(&document()["components"]);
        Box::leak(Box::new(jsonschema::validator_for(&schema).unwrap()))
    });
    drop(validators);
    let errors: Vec<String> =
        validator.iter_errors(body).map(|error| format!("{}: {error}", error.instance_path())).collect();
    if errors.is_empty() {
        Ok(())
    } else {
        Err(format!("{what} differs from its description: {}\n{body:#}", errors.join("\n")))
    }
}

/// Returns the schema with `additionalProperties: false` in each object. Clients must ignore unknown keys,
/// but this test must find keys that are not described.
fn strict(schema: &Value) -> Value {
    match schema {
        Value::Object(fields) => {
            let mut fields: serde_json::Map<_, _> =
                fields.iter().map(|(key, value)| (key.clone(), strict(value))).collect();
            if fields.get("properties").is_some_and(Value::is_object) && fields.contains_key("type") {
                fields.entry("additionalProperties").or_insert(false.into());
            }
            fields.into()
        }
        Value::Array(items) => items.iter().map(strict).collect(),
        other => other.clone(),
    }
}
