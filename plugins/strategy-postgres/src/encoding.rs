//! Fits a user's text into the database's encoding.
//!
//! PostgreSQL refuses a whole statement for one character that it can't store, which would stop the node's heartbeats.
//! So we replace such characters in attributes and failure reasons, which can make two attribute keys the same. The names
//! of the node and the cluster are left alone, so the encoding has to be able to represent them.

use std::collections::BTreeSet;

use tokio_postgres::error::{Error, SqlState};

use crate::connection::Connection;

/// Stands for a character that the database can't store. An escape sequence could push a node past its size limit.
const REPLACEMENT: char = '?';

/// What we know about the characters that the database can store. Every encoding has all of ASCII but NUL.
#[derive(Debug, Default)]
pub(crate) struct Repertoire {
    /// The other characters that we last asked about.
    asked: BTreeSet<char>,
    /// Those of them that the database can store.
    storable: BTreeSet<char>,
}

impl Repertoire {
    /// Asks the database about the characters in `texts`, unless they're known.
    pub(crate) async fn learn(
        &mut self,
        connection: &Connection,
        texts: impl Iterator<Item = &str>,
    ) -> Result<(), Error> {
        let asked: BTreeSet<_> = texts.flat_map(str::chars).filter(|it| !it.is_ascii()).collect();
        if !asked.is_subset(&self.asked) {
            self.storable = storable(connection, &asked).await?;
            self.asked = asked;
        }
        Ok(())
    }

    /// Replaces the characters that the database isn't known to store.
    pub(crate) fn fit(&self, text: &str) -> String {
        let is_storable = |it: char| it != '\0' && (it.is_ascii() || self.storable.contains(&it));
        text.chars().map(|it| if is_storable(it) { it } else { REPLACEMENT }).collect()
    }
}

/// Returns the characters that come back from the database unchanged. It isn't enough that they're accepted: `EUC_JP`
/// turns `¥` into a backslash, which breaks JSON.
async fn storable(connection: &Connection, characters: &BTreeSet<char>) -> Result<BTreeSet<char>, Error> {
    // `SQL_ASCII` stores any bytes.
    let stores_all = "SELECT WHERE current_setting('server_encoding') IN ('UTF8', 'SQL_ASCII')";
    if !connection.query(stores_all, &[]).await?.is_empty() {
        return Ok(characters.clone());
    }

    // Only PL/pgSQL can catch the errors, which saves a round trip and a log entry for each character. A `DO` block
    // takes no parameters, and can only return a cursor, which ends with the transaction.
    let codes: Vec<_> = characters.iter().map(|it| format!("'{}'", hexadecimal(*it))).collect();
    let trial = format!(
        "DO $$ DECLARE code text; bytes bytea; kept text[]; result refcursor := 'storable'; BEGIN
         FOREACH code IN ARRAY ARRAY[{}] LOOP
             bytes := decode(code, 'hex');
             BEGIN
                 IF convert_to(convert_from(bytes, 'UTF8'), 'UTF8') = bytes THEN kept := kept || code; END IF;
             EXCEPTION WHEN data_exception THEN NULL;
             END;
         END LOOP;
         OPEN result FOR SELECT unnest(kept);
         END $$",
        codes.join(",")
    );
    let rows = match connection.query_after(&trial, "FETCH ALL FROM storable", &[]).await {
        Err(err) if lacks_plpgsql(&err) => Vec::new(),
        result => result?,
    };

    let kept = rows.iter().map(|row| row.try_get(0)).collect::<Result<BTreeSet<String>, _>>()?;
    Ok(characters.iter().copied().filter(|it| kept.contains(&hexadecimal(*it))).collect())
}

/// Returns a character's UTF-8 bytes as hexadecimal digits, which any encoding can carry.
fn hexadecimal(character: char) -> String {
    let bytes = character.to_string().into_bytes();
    // Beyond ASCII, the first byte has no leading zero to lose.
    format!("{:x}", bytes.into_iter().fold(0, |code, byte| code << 8 | u32::from(byte)))
}

fn lacks_plpgsql(err: &Error) -> bool {
    matches!(err.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE | &SqlState::UNDEFINED_OBJECT))
}
