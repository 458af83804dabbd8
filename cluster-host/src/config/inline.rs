//! Parses a strategy's config given on the command line.

use serde_json::Value;

use super::{document::Document, text};

/// Parses a strategy's config: JSON, TOML, or `@FILE` containing either. `${VAR}` is expanded in TOML.
///
/// # Errors
/// Returns the first error, as a single line.
pub(crate) fn inline(text: &str, env: &dyn Fn(&str) -> Option<String>) -> Result<Value, String> {
    let Some(path) = text.strip_prefix('@') else {
        return parse_inline(text, env).map_err(|reason| format!("--config: {reason}"));
    };
    let read = text::read(path.as_ref()).and_then(|text| parse_inline(&text, env));
    read.map_err(|reason| format!("{path}: {reason}"))
}

/// Parses JSON or TOML, which may be a whole file or one inline table.
fn parse_inline(text: &str, env: &dyn Fn(&str) -> Option<String>) -> Result<Value, String> {
    let text = text.trim();
    let not_json = match serde_json::from_str::<Value>(text) {
        Ok(value @ Value::Object(_)) => return Ok(value),
        Ok(_) => {
            return Err("this is not a table; write { key = \"value\" } or {\"key\": \"value\"}".to_owned());
        }
        Err(error) => error,
    };
    let inner = text.strip_prefix('{').map(str::trim_start);
    let parsed = match inner {
        // A quoted first key suggests JSON rather than TOML, so report the JSON parser's error.
        Some(inner) if inner.starts_with('"') => return Err(format!("invalid JSON: {not_json}")),
        Some(_) => Document::parse(&format!("config = {text}"), env),
        None => Document::parse(text, env),
    };
    let mut document = parsed.map_err(|(line, reason)| format!("line {line}: {reason}"))?;
    if let Some(error) = document.errors.0.first() {
        return Err(error.to_string());
    }
    Ok(match document.value.get_mut("config") {
        Some(config) if inner.is_some() => config.take(),
        _ => document.value,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;

    use super::*;

    fn read_inline(text: &str) -> Result<Value, String> {
        inline(text, &|name| (name == "PORT").then(|| "9000".to_owned()))
    }

    #[test]
    fn reads_json_and_toml_from_the_command_line_and_from_a_file() {
        let expected = json!({ "hosts": ["a@h"], "port": 9000, "tls": { "ca": "x" } });
        let directory = tempfile::tempdir().unwrap();
        for text in [
            r#"{ "hosts": ["a@h"], "port": 9000, "tls": { "ca": "x" } }"#,
            r#" { hosts = ["a@h"], port = "${PORT}", tls = { ca = "x" } } "#,
            "hosts = ['a@h']\nport = \"${PORT}\"\n[tls]\nca = 'x'\n",
        ] {
            assert_eq!(read_inline(text), Ok(expected.clone()), "{text}");
            let file = directory.path().join("config");
            fs::write(&file, text).unwrap();
            assert_eq!(read_inline(&format!("@{}", file.display())), Ok(expected.clone()));
        }
        assert_eq!(read_inline("{}"), Ok(json!({})));
        assert_eq!(read_inline(""), Ok(json!({})));
    }

    #[test]
    fn an_error_is_one_line_with_its_position() {
        for (text, reason) in [
            ("[1]", "--config: this is not a table; write { key = \"value\" } or {\"key\": \"value\"}"),
            (r#"{"a": }"#, "--config: invalid JSON: expected value at line 1 column 7"),
            ("{ a = }", "--config: line 1: invalid TOML: "),
            ("a = 1\nb", "--config: line 2: invalid TOML: "),
            ("a = '${NONE}'", "--config: a: "),
            ("@/nowhere/config", "/nowhere/config: cannot open the file: No such file or directory"),
        ] {
            let error = read_inline(text).unwrap_err();
            assert!(error.starts_with(reason) && !error.contains('\n'), "{error}");
        }
    }
}
