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

const ESCAPE_HELP: &str =
    "percent-encode the user and password: write `@` as %40, `/` as %2F, `?` as %3F and `%` as %25";

/// Parses a URL, or `keyword=value` pairs. `is_known` tells keywords from the pieces of an unescaped password.
pub(crate) fn parse(text: &str, is_known: impl Fn(&str) -> bool) -> Result<Parameters> {
    let url = ["postgres://", "postgresql://", "ecto://"].iter().find_map(|scheme| text.strip_prefix(scheme));
    let parameters = url.map_or_else(|| parse_pairs(text), |url| parse_url(url, is_known))?;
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
fn parse_url(text: &str, is_known: impl Fn(&str) -> bool) -> Result<Parameters> {
    let (credentials, rest) =
        text.split_once('@').filter(|(before, _)| !before.contains('/')).unwrap_or(("", text));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, dbname) = rest.split_once('/').unwrap_or((rest, ""));
    let ends_later = rest.contains('@') || has_stray_at_sign(query, is_known);
    let swallows_query =
        user.contains('?') || ["?password=", "&password="].iter().any(|it| password.contains(it));
    ensure!(!ends_later && !swallows_query, "the end of the user and password is ambiguous; {ESCAPE_HELP}");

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
        let (keyword, value) = pair
            .context("each parameter needs exactly one `=`; in a value, write `=` as %3D and `&` as %26")?;
        parameters.insert(decode(keyword)?, decode(value)?);
    }
    Ok(parameters)
}

/// Whether a query has an `@` that isn't part of a value, as it is in `user=app@example`. Such an `@` ends a password,
/// and what looks like the host, the port and the query is the rest of that password.
fn has_stray_at_sign(query: &str, is_known: impl Fn(&str) -> bool) -> bool {
    let Some((before, _)) = query.rsplit_once('@') else { return false };
    let is_parameter = |pair: &str| {
        pair.split_once('=').is_some_and(|(keyword, _)| decode(keyword).is_ok_and(|it| is_known(&it)))
    };
    !before.split('&').all(is_parameter)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Parameters> {
        super::parse(text, |keyword| ["user", "password", "sslmode"].contains(&keyword))
    }

    /// Tries every password with up to four of the characters that structure a URL.
    #[test]
    fn an_unescaped_password_is_read_whole_or_refused_with_advice_that_does_not_quote_it() {
        let mut passwords = vec!["71".to_owned()];
        for length in 0..4 {
            let shorter = passwords.iter().filter(|password| password.len() == 2 + 3 * length);
            let longer = shorter.flat_map(|it| "?/@&=:#[,".chars().map(move |sign| format!("{it}{sign}71")));
            passwords.extend(Vec::from_iter(longer));
        }

        for password in &passwords {
            for end in ["db", "db:5432/shop", "db/shop?sslmode=require", "db/shop?user=a@b"] {
                match parse(&format!("postgres://app:{password}@{end}")) {
                    Ok(parameters) => assert_eq!(parameters["password"], *password),
                    Err(err) => {
                        let message = format!("{err:#}");
                        assert!(password.contains(['/', '@']), "libpq reads {password}");
                        assert!(message.contains("percent-encode"), "{password}: {message}");
                        assert!(!message.contains(['=', '7']), "{password}: {message}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_parameter_may_contain_an_at_sign_unless_it_would_become_the_host() {
        let parameters = parse("postgres://db:5432/shop?sslmode=require&user=a@b&password=c@d/e").unwrap();
        assert_eq!(
            [&parameters["host"], &parameters["user"], &parameters["password"]],
            ["db", "a@b", "c@d/e"]
        );

        assert!(parse("postgres://db:5432?password=c@d").is_err());
    }
}
