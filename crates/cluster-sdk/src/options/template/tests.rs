use std::collections::{BTreeMap, HashMap};

use serde_json::json;

use super::*;

#[derive(Debug)]
struct Machine;

impl Placeholders for Machine {
    const POSSIBLE: &'static [&'static str] = &["basename", "id", "ip", "tag."];
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Config {
    /// How nodes are named
    name: NameTemplate<Machine>,
    region: String,
}

fn parse(text: &str) -> Result<NameTemplate<Machine>, String> {
    text.parse().map_err(|error: NameTemplateError| error.to_string())
}

#[test]
fn template_creates_names() {
    let pairs = [("basename", "app"), ("ip", "10.0.0.7"), ("tag.Name", "web"), ("tag.a.b/c", "x")];
    let sorted: BTreeMap<_, _> = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let hashed: HashMap<_, _> = sorted.clone().into_iter().collect();
    let json = json!({ "basename": "app", "ip": "10.0.0.7", "tag": { "Name": "web" }, "tag.a.b/c": "x" });
    for (text, expected) in [
        ("{basename}@{ip}", "app@10.0.0.7"),
        ("{tag.Name}-{tag.a.b/c}@host.{ip}", "web-x@host.10.0.0.7"),
        ("fixed@{ip}", "fixed@10.0.0.7"),
    ] {
        let template = parse(text).unwrap();
        let values: [&dyn TemplateValues; 5] = [&pairs, &pairs.to_vec(), &sorted, &hashed, &json];
        for values in values {
            assert_eq!(template.name(values).unwrap().as_str(), expected);
        }
        assert_eq!((template.as_str(), template.to_string().as_str()), (text, text));
    }
    let whole: NameTemplate = "{node}".parse().unwrap();
    assert_eq!(whole.name(&[("node", "a@h")]).unwrap().as_str(), "a@h");
    let numbers: NameTemplate = "n{id}@{up}".parse().unwrap();
    assert_eq!(numbers.name(&json!({ "id": 7, "up": true })).unwrap().as_str(), "n7@true");
}

#[test]
fn missing_and_invalid_values_are_errors() {
    let check = |text: &str, values: &dyn TemplateValues, reason: &str| {
        let template: NameTemplate = text.parse().unwrap();
        assert_eq!(template.name(values).unwrap_err().to_string(), reason);
    };
    check("{a}@{ip}", &[("a", "x")], r#"no value for `ip`, which the name "{a}@{ip}" requires"#);
    check("{a}@{ip}", &[("a", ""), ("ip", "h")], r#"no value for `a`, which the name "{a}@{ip}" requires"#);
    check(
        "{a.b}@h",
        &json!({ "a": { "b": [1] } }),
        r#"no value for `a.b`, which the name "{a.b}@h" requires"#,
    );
    check("{a}@h", &[("a", "x@y")], r#"node name "x@y@h" is not of the form name@host"#);
    check("{a}@h", &[("a", "x y")], r#"node name "x y@h" has white space or a control character"#);
    check("{a}", &[("a", "x")], r#"node name "x" is not of the form name@host"#);
}

#[test]
fn invalid_templates_have_errors_with_suggestions() {
    let possible = "possible: `{basename}`, `{id}`, `{ip}`, `{tag.NAME}`";
    for (text, reason) in [
        ("", format!(r#""" has no placeholder, so all nodes would have one name; {possible}"#)),
        (
            "app@host",
            format!(r#""app@host" has no placeholder, so all nodes would have one name; {possible}"#),
        ),
        (
            "{basname}@{ip}",
            format!(
                r#""{{basname}}@{{ip}}" has an unknown placeholder `{{basname}}`; did you mean `{{basename}}`? {possible}"#
            ),
        ),
        (
            "{tags.Name}@{ip}",
            format!(
                r#""{{tags.Name}}@{{ip}}" has an unknown placeholder `{{tags.Name}}`; did you mean `{{tag.Name}}`? {possible}"#
            ),
        ),
        (
            "{tag.}@{ip}",
            format!(
                r#""{{tag.}}@{{ip}}" has an unknown placeholder `{{tag.}}`; did you mean `{{tag.NAME}}`? {possible}"#
            ),
        ),
        (
            "{basename}-{ip}",
            r#""{basename}-{ip}" has no @: nodes are named NAME@HOST, as in "app@{ip}""#.to_owned(),
        ),
        (
            "@{ip}",
            r#""@{ip}" does not produce valid node names: node name "@x" is not of the form name@host"#.to_owned(),
        ),
        (
            "a b@{ip}",
            r#""a b@{ip}" does not produce valid node names: node name "a b@x" has white space or a control character"#
                .to_owned(),
        ),
    ] {
        assert_eq!(parse(text).unwrap_err(), reason);
    }
    for text in ["{ip", "ip}@{ip}", "a@{}", "a@{{ip}}", "a@{ip}}"] {
        let reason = format!("{text:?} has an unmatched brace; write a placeholder as {{ip}}");
        assert_eq!(parse(text).unwrap_err(), reason);
    }
    assert!("{whatever.there:is}@{x}".parse::<NameTemplate>().is_ok());
}

#[test]
fn invalid_template_is_an_error_of_the_config() {
    let errors = config::parse::<Config>(json!({ "name": "{ipp}@{ip}", "region": "eu" })).unwrap_err();
    let errors: Vec<_> = errors.iter().map(|error| error.path.as_str()).collect();
    assert_eq!(errors, ["name"]);
    let schema = schemars::schema_for!(Config);
    let name = &schema.as_value()["properties"]["name"];
    assert_eq!(name["title"], "template of {basename} {id} {ip} {tag.NAME}");
    assert_eq!(name["description"], "How nodes are named");
    let config: Config = config::parse(json!({ "name": name["examples"][0], "region": "eu" })).unwrap();
    assert_eq!((config.name.to_string().as_str(), config.region.as_str()), ("app@{basename}", "eu"));
}

#[test]
#[should_panic(expected = "bug: \"app@{pi}\" has an unknown placeholder `{pi}`")]
fn invalid_constant_panics() {
    let _never: NameTemplate<Machine> = NameTemplate::from_static("app@{pi}");
}
