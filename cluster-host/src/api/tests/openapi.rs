//! Generates `openapi.json` from the JSON types, and compares it with the routes. `make reference` writes
//! the file.

use std::collections::BTreeSet;

use cluster_client::{
    Daemon, Endpoints, EventMessage, Forgotten, Holds, Hooks, Members, NodeUpdate, Plugins, Problem, Reload,
    Resync, Target, Topologies, UpdatedNode,
};
use cluster_core::{Explanation, MemberState, NODE_NAME_CHARS_MAX, NodeName};
use schemars::{JsonSchema, generate::SchemaSettings};
use serde_json::{Value, json};

use super::{
    contract,
    fake_host::{FakeHost, Server, bare_member},
    raw,
};
use crate::api::{Limits, problem::ProblemKind, routes};

/// Pattern of a [`NodeName`].
const NODE_NAME: &str = r"^[^@\s\u0000-\u001f\u007f-\u009f]+@[^@\s\u0000-\u001f\u007f-\u009f]+$";

/// Returns the `OpenAPI` document.
fn document() -> Value {
    let mut settings = SchemaSettings::draft2020_12().for_serialize();
    settings.definitions_path = "/components/schemas".into();
    settings.meta_schema = None;
    let mut schemas = Schemas(settings.into_generator());
    let paths = paths(&mut schemas);
    let mut components = schemas.0.take_definitions(true);
    let kinds: Vec<String> = ProblemKind::ALL
        .iter()
        .map(|kind| format!("urn:problem-type:cluster-host:{}", kind.as_str()))
        .collect();
    components["Problem"]["properties"]["type"]["enum"] = json!(kinds);
    components.values_mut().for_each(simplify);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "cluster-host",
            "version": "1",
            "summary": "Members and events of a cluster.",
            "description": "New versions add keys and keep those that exist. Times are RFC 3339 in UTC with microseconds. A \
                            cursor is a position in the event log: EPOCH:REVISION. To keep a local copy of the members, \
                            start with a resync and apply each later event.",
            "license": { "name": "MIT", "identifier": "MIT" },
        },
        "servers": [{ "url": "/" }],
        "security": [{}, { "token": [] }, { "certificate": [] }],
        "paths": paths,
        "components": {
            "schemas": components,
            "securitySchemes": {
                "token": {
                    "type": "http", "scheme": "bearer", "description": "Required on a port if token_file of [api] is set.",
                },
                "certificate": { "type": "mutualTLS", "description": "Required if client_ca of [api.tls] is set." },
            },
        },
    })
}

/// Replaces two forms that openapi-python-client 0.29.1 cannot use: a choice of constants, and a default outside an
/// enum.
fn simplify(schema: &mut Value) {
    let Some(object) = schema.as_object_mut() else { return };
    if object.contains_key("enum") {
        object.remove("default");
    }
    if let Some(Value::Array(choices)) = object.get("oneOf").cloned()
        && choices.iter().all(|choice| choice["const"].is_string())
    {
        let text = |value: &Value| value.as_str().unwrap().replace('\n', " ");
        let lines =
            choices.iter().map(|it| format!("- `{}`: {}", text(&it["const"]), text(&it["description"])));
        object["description"] =
            format!("{}\n\n{}", text(&object["description"]), Vec::from_iter(lines).join("\n")).into();
        object.remove("oneOf");
        object.insert("type".into(), "string".into());
        object.insert("enum".into(), choices.iter().map(|choice| choice["const"].clone()).collect());
    }
    object.values_mut().for_each(simplify);
}

struct Schemas(schemars::SchemaGenerator);

impl Schemas {
    fn json<T: JsonSchema>(&mut self) -> Value {
        json!({ "application/json": { "schema": self.0.subschema_for::<T>() } })
    }

    /// Returns an operation with its response.
    fn operation(&mut self, id: &str, summary: &str, parameters: &Value, content: &Value) -> Value {
        json!({
            "operationId": id,
            "summary": summary,
            "parameters": parameters,
            "responses": {
                "200": { "description": "Success.", "content": content },
                "default": {
                    "description": "An error, as in RFC 9457.",
                    "content": { "application/problem+json": { "schema": self.0.subschema_for::<Problem>() } },
                },
            },
        })
    }
}

fn query(name: &str, schema: &Value, description: &str) -> Value {
    json!({ "name": name, "in": "query", "schema": schema, "description": description })
}

/// Adds the filters for members to some parameters. `states` is a further sentence about the states.
fn with_filters(mut parameters: Value, states: &str) -> Value {
    let texts = json!({ "type": "array", "items": { "type": "string" } });
    parameters.as_array_mut().unwrap().extend([
        query(
            "state",
            &texts,
            &format!("Return only members in one of these states: up, down, leaving, discovered.{states}"),
        ),
        query("topology", &texts, "Return only the local node and the members of this topology."),
        query("service", &texts, "Return only the instances of this service."),
        query("attribute", &texts, "Return only members with this attribute: KEY=VALUE."),
    ]);
    parameters
}

fn paths(schemas: &mut Schemas) -> Value {
    let name = json!([{
        "name": "name", "in": "path", "required": true,
        "schema": {
            "type": "string", "pattern": NODE_NAME, "maxLength": NODE_NAME_CHARS_MAX, "examples": ["app@10.0.0.7"],
        },
        "description": "Name of the node: name@host.",
    }]);
    let none = json!([]);
    let mut paths = json!({});
    let mut content = schemas.json::<Members>();
    let text = "One line per member: its state and its name. The header x-cursor has the cursor.";
    content["text/plain"] = json!({ "schema": { "type": "string", "description": text } });
    let format =
        query("format", &json!({ "enum": ["json", "text"] }), "Format. Overrides the header accept.");
    let parameters = with_filters(json!([format]), "");
    paths["/v1/members"]["get"] = schemas.operation("members", "List the members.", &parameters, &content);
    let content = schemas.json::<UpdatedNode>();
    paths["/v1/node"]["patch"] = schemas.operation(
        "update_node",
        "Drain a local node, or change its attributes.",
        &instance(),
        &content,
    );
    paths["/v1/node"]["patch"]["requestBody"] =
        json!({ "required": true, "content": schemas.json::<NodeUpdate>() });
    let content = schemas.json::<Holds>();
    paths["/v1/holds"]["get"] =
        schemas.operation("holds", "Show the holds and the drain.", &instance(), &content);
    paths["/v1/holds/machine"] = machine_hold(schemas);
    let content = schemas.json::<Explanation>();
    paths["/v1/members/{name}"]["get"] =
        schemas.operation("explain", "Explain why a node is, or is not, in the cluster.", &name, &content);
    let content = schemas.json::<cluster_client::LastEvents>();
    paths["/v1/members/{name}/events"]["get"] = schemas.operation(
        "lastEvents",
        "List a node's last events, even if it has left. In place of its name, give an address for the nodes there.",
        &name,
        &content,
    );
    let content = schemas.json::<Forgotten>();
    paths["/v1/members/{name}/forget"]["post"] =
        schemas.operation("forget", "Remove a node that is gone from all daemons.", &name, &content);
    let content = schemas.json::<cluster_client::Services>();
    paths["/v1/services"]["get"] = schemas.operation("services", "List the services.", &none, &content);
    paths["/v1/endpoints/{service}"]["get"] = endpoints(schemas);
    paths["/v1/events"]["get"] = events(schemas);
    let content = schemas.json::<Topologies>();
    paths["/v1/topologies"]["get"] = schemas.operation(
        "topologies",
        "List the topologies with their health and counters.",
        &none,
        &content,
    );
    let content = schemas.json::<cluster_client::Status>();
    paths["/v1/status"]["get"] =
        schemas.operation("status", "Show the services and every warning.", &none, &content);
    let content = schemas.json::<Daemon>();
    paths["/v1/daemon"]["get"] = schemas.operation("daemon", "Show versions and files.", &none, &content);
    let content = schemas.json::<Vec<cluster_client::SecretHolder>>();
    paths["/v1/secrets"]["get"] = schemas.operation(
        "secrets",
        "Ask the members and watchers which secrets they hold.",
        &none,
        &content,
    );
    let content = schemas.json::<Hooks>();
    paths["/v1/hooks"]["get"] =
        schemas.operation("hooks", "List the hooks with their positions.", &none, &content);
    let content = schemas.json::<Plugins>();
    paths["/v1/plugins"]["get"] = schemas.operation(
        "plugins",
        "List the plugins with their strategies and connectors, or why they were rejected.",
        &none,
        &content,
    );
    paths["/v1/prometheus/targets"]["get"] = targets(schemas);
    let dry_run = query(
        "dry_run",
        &json!({ "type": "boolean", "default": false }),
        "Return what a reload would change, and change nothing.",
    );
    let content = schemas.json::<Reload>();
    paths["/v1/reload"]["post"] =
        schemas.operation("reload", "Reload the configuration and the plugins.", &json!([dry_run]), &content);
    let content = json!({ "application/json": { "schema": { "type": "object" } } });
    paths["/v1/openapi.json"]["get"] = schemas.operation("openapi", "Return this document.", &none, &content);
    paths
}

fn machine_hold(schemas: &mut Schemas) -> Value {
    let content = schemas.json::<Holds>();
    let mut put =
        schemas.operation("hold_machine", "Hold all of the machine's services.", &json!([]), &content);
    put["requestBody"] = json!({ "required": true, "content": schemas.json::<routes::HoldRequest>() });
    let delete = schemas.operation("release_machine", "Cancel the machine's hold.", &json!([]), &content);
    json!({ "put": put, "delete": delete })
}

fn endpoints(schemas: &mut Schemas) -> Value {
    let parameters = json!([
        { "name": "service", "in": "path", "required": true, "schema": { "type": "string" }, "description": "Name of the service." },
        query("tag", &json!({ "type": "string" }), "Return only instances with this word in their attribute tags."),
        query("port", &json!({ "type": "string" }), "Return only instances with this named port, which replaces the port in their address."),
        query("attribute", &json!({ "type": "array", "items": { "type": "string" } }), "Return only instances with this attribute: KEY=VALUE."),
        query("prefer", &json!({ "type": "string" }), "Return the endpoints that share the attribute KEY with the local node, or that have KEY=VALUE. If there are none, return all."),
        query("peers", &json!({ "type": "boolean", "default": false }), "Return every instance whose daemon answers, healthy or not."),
        query("follow", &json!({ "type": "boolean", "default": false }), "Whether to send each change as an event."),
    ]);
    let mut content = schemas.json::<Endpoints>();
    content["text/event-stream"] = json!({
        "schema": { "type": "string", "description": "Server-sent events: endpoints with the list, or unknown with a problem." },
        "x-data": { "oneOf": [schemas.0.subschema_for::<Endpoints>(), schemas.0.subschema_for::<Problem>()] },
    });
    schemas.operation(
        "endpoints",
        "List the instances of a service that should receive requests.",
        &parameters,
        &content,
    )
}

/// Returns the parameter that selects one of the daemon's nodes.
fn instance() -> Value {
    let description = "One of the daemon's services, by the name of its table or file. The default is the daemon's own node.";
    json!([query("instance", &json!({ "type": "string" }), description)])
}

fn targets(schemas: &mut Schemas) -> Value {
    let parameters = json!([query(
        "port",
        &json!({ "anyOf": [{ "type": "integer", "minimum": 0, "maximum": 65_535 }, { "type": "string" }] }),
        "Port of the targets. It replaces the port of each address. A name selects the members that have that named port."
    ),]);
    let parameters = with_filters(parameters, " The default is all states.");
    let content = schemas.json::<Vec<Target>>();
    let summary = "List the members as targets for http_sd_configs of Prometheus.";
    schemas.operation("targets", summary, &parameters, &content)
}

fn events(schemas: &mut Schemas) -> Value {
    let event = schemas.0.subschema_for::<EventMessage<'_>>();
    let resync = schemas.0.subschema_for::<Resync>();
    let description =
        "Server-sent events. The id is the cursor, the event is the type, and the data is the event as JSON.";
    let content = json!({ "text/event-stream": {
        "schema": { "type": "string", "description": description },
        "x-data": { "oneOf": [event, resync] },
    } });
    let parameters = json!([
        query(
            "since",
            &json!({ "type": "string", "examples": ["0192a5c7d1e8f402:17"] }),
            "A cursor, or 0 for the oldest event. The stream continues after it. It begins with a resync if those events are \
             no longer available, if the cursor has no epoch, or if there is no cursor."
        ),
        query(
            "follow",
            &json!({ "type": "boolean", "default": true }),
            "Whether to wait for new events. If false, the stream ends after the newest event."
        ),
        {
            "name": "last-event-id", "in": "header", "schema": { "type": "string" },
            "description": "Position. It overrides since.",
        },
    ]);
    let parameters = with_filters(parameters, "");
    schemas.operation("events", "Stream the events of the cluster.", &parameters, &content)
}

#[test]
fn document_is_generated_from_the_types() {
    let text = serde_json::to_string_pretty(&document()).unwrap() + "\n";
    expect_test::expect_file!["../openapi.json"].assert_eq(&text);
}

#[test]
fn pattern_of_node_names_accepts_the_same_names_as_the_parser() {
    let schema = &contract::document()["paths"]["/v1/members/{name}"]["get"]["parameters"][0]["schema"];
    let longest = format!("{}@h", "é".repeat(NODE_NAME_CHARS_MAX - 2));
    for name in [
        "a@h",
        "app-1@10.0.0.7",
        "a@::1",
        "é@h",
        &longest,
        &format!("{longest}h"),
        "",
        "a",
        "@",
        "a@",
        "@h",
        "a@b@c",
        "a b@h",
        "a@h\n",
        "a\u{85}@h",
        "a\u{a0}@h",
        "a@\u{2028}",
        "\u{7f}@h",
        "\0@h",
    ] {
        assert_eq!(jsonschema::is_valid(schema, &json!(name)), NodeName::check(name).is_ok(), "{name:?}");
    }
}

#[tokio::test]
async fn document_has_the_same_routes_and_methods_as_the_server() {
    const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];
    let fake = FakeHost::new(7, [bare_member("n1@h", MemberState::Up)]);
    let server = Server::start(fake, Limits::default());
    let mut served = BTreeSet::new();
    for (path, _) in routes::routes() {
        for method in METHODS {
            let line =
                format!("{method} {} HTTP/1.0", path.replace("{name}", "n1@h").replace("{service}", "web"));
            let wait =
                if path == "/v1/events" { line.replace("events", "events?follow=false") } else { line };
            if !raw(&server, &[&wait]).await.starts_with("HTTP/1.0 405 ") {
                served.insert(format!("{method} {path}"));
            }
        }
    }
    let paths = contract::document()["paths"].as_object().unwrap();
    let described = paths.iter().flat_map(|(path, item)| {
        item.as_object().unwrap().keys().map(move |method| format!("{} {path}", method.to_uppercase()))
    });
    assert_eq!(served, described.collect());
    let answer = raw(&server, &["GET /v1/openapi.json HTTP/1.0"]).await;
    let body = answer.split_once("\r\n\r\n").unwrap().1;
    assert_eq!(&serde_json::from_str::<Value>(body).unwrap(), contract::document());
}
