//! Connection string syntax: <https://www.postgresql.org/docs/17/libpq-connect.html#LIBPQ-CONNSTRING>.
//!
//! We don't use the client library's parser, because it rejects most parameters and doesn't tell which ones were set.
//! Errors never quote the string, since any part of it could belong to an unescaped password.

use std::collections::BTreeMap;

use cluster_sdk::{
    Result,
    anyhow::{Context as _, bail, ensure},
};
use percent_encoding::percent_decode_str;

/// Values by libpq keyword. If a keyword is repeated, the last value wins.
pub(crate) type Parameters = BTreeMap<String, String>;

const ESCAPE_HELP: &str = "in a user or password, write `@` as %40, `/` as %2F, `?` as %3F and `%` as %25";

/// Parses a URL, or `keyword=value` pairs.
pub(crate) fn parse(text: &str) -> Result<Parameters> {
    let url = ["postgres://", "postgresql://", "ecto://"].iter().find_map(|scheme| text.strip_prefix(scheme));
    let parameters = url.map_or_else(|| parse_pairs(text), parse_url)?;
    ensure!(
        !parameters.iter().any(|(keyword, value)| contains_parameters(keyword, value)),
        "a value contains further parameters; separate pairs with spaces, or in a URL with `?` and then `&`"
    );
    Ok(parameters)
}

/// Whether a value has swallowed the parameters after it, as in `host=db;password=…`. The host, the user and the
/// database appear in our messages and in the server's, and the password would appear with them.
fn contains_parameters(keyword: &str, value: &str) -> bool {
    match keyword {
        "host" => value.contains(['=', ';']),
        "password" => false,
        _ => value.to_ascii_lowercase().contains("password="),
    }
}

/// Parses `[user[:password]@][host[:port][,…]][/dbname][?keyword=value[&…]]`.
fn parse_url(text: &str) -> Result<Parameters> {
    let (credentials, rest) =
        text.split_once('@').filter(|(before, _)| !before.contains('/')).unwrap_or(("", text));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, dbname) = rest.split_once('/').unwrap_or((rest, ""));
    ensure!(
        !user.contains('?') && !authority.contains('@') && !dbname.contains('@'),
        "the end of the user and password is ambiguous; {ESCAPE_HELP}"
    );
    let servers = authority.split(',').map(split_port).collect::<Result<Vec<_>>>()?;
    let (hosts, ports): (Vec<_>, Vec<_>) = servers.into_iter().unzip();
    let (host, port) = (hosts.join(","), ports.join(","));
    let mut parameters = Parameters::new();
    for (keyword, value) in
        [("user", user), ("password", password), ("host", &host), ("port", &port), ("dbname", dbname)]
    {
        if !value.is_empty() {
            parameters.insert(keyword.to_owned(), decode(value)?);
        }
    }
    for pair in query.split_terminator('&') {
        let pair = pair.split_once('=').filter(|(_, value)| !value.contains('='));
        let (keyword, value) = pair.with_context(|| {
            format!("each parameter needs exactly one `=`; in a value, write `=` as %3D; {ESCAPE_HELP}")
        })?;
        parameters.insert(decode(keyword)?, decode(value)?);
    }
    Ok(parameters)
}

fn split_port(server: &str) -> Result<(&str, &str)> {
    let Some(bracketed) = server.strip_prefix('[') else {
        return Ok(server.split_once(':').unwrap_or((server, "")));
    };
    let parts = bracketed.split_once("]:").or_else(|| Some((bracketed.strip_suffix(']')?, "")));
    parts.filter(|(host, _)| !host.is_empty()).context("an IPv6 address must have the form [ADDRESS]:PORT")
}

fn decode(text: &str) -> Result<String> {
    let is_escape = |rest: &str| {
        rest.get(..2)
            .is_some_and(|digits| digits != "00" && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
    };
    ensure!(text.split('%').skip(1).all(is_escape), "`%` is not followed by a valid code; {ESCAPE_HELP}");
    Ok(percent_decode_str(text).decode_utf8().ok().context("a value is not UTF-8")?.into_owned())
}

fn parse_pairs(text: &str) -> Result<Parameters> {
    let mut parameters = Parameters::new();
    let mut rest = text.trim_ascii_start();
    while !rest.is_empty() {
        let pair =
            rest.split_once('=').map(|(keyword, value)| (keyword.trim_ascii_end(), value.trim_ascii_start()));
        let Some((keyword, value)) = pair.filter(|(keyword, _)| is_keyword(keyword)) else {
            bail!(
                "must begin with postgres://, postgresql:// or ecto://, or consist of pairs such as host=db user=app"
            );
        };
        let (value, after) = split_value(value)?;
        parameters.insert(keyword.to_owned(), value);
        rest = after.trim_ascii_start();
    }
    Ok(parameters)
}

/// Splits off the value at the start of `text`, removing its quotes and backslashes. Also returns the remaining text.
fn split_value(text: &str) -> Result<(String, &str)> {
    let quoted = text.strip_prefix('\'');
    let (mut characters, mut value) = (quoted.unwrap_or(text).chars(), String::new());
    loop {
        match characters.next() {
            Some('\\') => value.extend(characters.next()),
            Some('\'') if quoted.is_some() => break,
            Some(space) if quoted.is_none() && space.is_ascii_whitespace() => break,
            Some(character) => value.push(character),
            None if quoted.is_some() => bail!("a quoted value has no closing `'`"),
            None => break,
        }
    }
    Ok((value, characters.as_str()))
}

/// Whether `text` looks like a keyword.
fn is_keyword(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}
